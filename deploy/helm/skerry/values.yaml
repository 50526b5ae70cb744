# docs/operate/kubernetes.md has examples. No value is a secret.

# The default is the result of "make image IMAGE_TAG=dev", if you import that on each node.
image:
  repository: localhost/skerry
  tag: dev
  pullPolicy: IfNotPresent
  # Such as [{name: registry-login}].
  pullSecrets: []

# coordinators, runners, storage, provisioner and each pool also take these settings of their pods:
# resources, nodeSelector, tolerations, affinity, priorityClassName, runtimeClassName, schedulerName,
# podLabels, podAnnotations, extraEnv, extraVolumes and extraVolumeMounts.

coordinators:
  # 1, or 3 to tolerate the loss of one.
  replicas: 1
  # Each one's persistent volume. An empty class means the cluster's default.
  volume: {size: 10Gi, storageClass: ""}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  # Further keys of coordinator.yaml, such as {replication: {policy: on_commit}}.
  # The chart sets the name, data_dir, addresses and certificate, and refuses those keys with "false schema".
  config: {}

# The API, on port 7420.
service:
  type: ClusterIP
  # With NodePort or LoadBalancer. 0 lets Kubernetes choose.
  nodePort: 0
  annotations: {}
  # The DNS names and addresses that clients outside the cluster use. They are added to the certificate.
  externalNames: []

# Permanent runners, which keep their chips while they are idle.
runners:
  replicas: 1
  devices:
    # Chips for each runner.
    count: 0
    resource: huawei.com/Ascend910
    # Read the chips from the pod's annotation with the resource's name. Set it if Ascend's plugin for Volcano chooses them.
    # schedulerName is then volcano by default.
    fromAnnotation: false
    # Mount the node's /usr/local/Ascend/driver and /etc/hccn.conf in privileged pods with Ascend910 or npu chips.
    mountDriver: true
    # Paths of the node to mount read-only, such as CANN's /usr/local/Ascend/ascend-toolkit.
    hostPaths: []
  # false needs Kubernetes 1.33, containerd 2 and Linux 6.3, and gives sandboxes no cgroups and only one user.
  privileged: true
  # How long running work may continue when a pod is to end. The pod then gets up to two more minutes to save it.
  drainSeconds: 600
  # OnDelete leaves it to you when each runner gets a new version.
  updateStrategy: RollingUpdate
  # Workspaces, images and environments. It must be a local or block volume, and not NFS.
  volume: {size: 100Gi, storageClass: ""}
  # Without limits, a runner offers all CPUs and memory of its node.
  resources:
    requests: {cpu: 100m, memory: 512Mi}
  # Further keys of runnerd.yaml, likewise.
  config: {}

# Runners that start as Jobs when work waits, by name. Each pool takes the keys of poolDefaults. For example:
#   npu: {max: 4, devices: {count: 8}, resources: {limits: {cpu: 96, memory: 512Gi}}}
pools: {}

poolDefaults:
  # The number of pilots.
  min: 0
  max: 1
  # How long a pilot runs at most, and the part of that in which it hands its data over.
  timeLimit: 24h
  handover: 5m
  # How long a pilot may be idle.
  idleTimeout: 10m
  # How long a pod that has its node may take to connect. This includes the image's pull.
  startTimeout: 10m
  # Kueue's local queue for the Jobs.
  kueueQueue: ""
  # Concurrent commands. 0 means 4 for each CPU, and at least 8.
  slots: 0
  # Runner labels in addition to pool=NAME.
  labels: {}
  # The projects that may use the pool.
  projects: ["*"]
  # A pool's resources replace these as a whole. A pilot offers its limits, or else its requests.
  # Its data is in an emptyDir, so also request ephemeral-storage. The pilot keeps within that resource's limit.
  resources:
    limits: {cpu: 1, memory: 2Gi}
  # As for runners.
  devices: {count: 0, resource: huawei.com/Ascend910, fromAnnotation: false, mountDriver: true, hostPaths: []}
  privileged: true
  config: {}

# The runner that keeps the pools' workspaces between pilots.
storage:
  # Run it also without pools, so that those workspaces stay readable.
  always: false
  volume: {size: 100Gi, storageClass: ""}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  config: {}

# Creates and deletes the pools' Jobs.
provisioner:
  resources:
    requests: {cpu: 10m, memory: 64Mi}

# ScrapeConfig objects for the Prometheus Operator.
monitor:
  enabled: false
  # The labels that your Prometheus selects them by.
  labels: {}
  interval: 15s

test:
  # Arguments of "skerry check", such as [--devices, "0"].
  args: []
  # For the pod of "helm test", and the one that checks an upgrade's image and configuration.
  resources:
    requests: {cpu: 10m, memory: 64Mi}
    limits: {cpu: 1, memory: 512Mi}
