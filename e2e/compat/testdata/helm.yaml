# Every released value of the Helm chart, which refuses a key that it does not know.
# The rendered objects must have each word that starts with "kept", and each number of three or more digits that starts with 7.
global: {name: value}
image: {repository: registry.example/kept-repository, tag: kept-tag, pullPolicy: Always, pullSecrets: [{name: kept-login}]}

coordinators:
  <<: &pod
    resources: {requests: {cpu: 701m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
    nodeSelector: {zone: kept-node}
    tolerations: [{key: kept-toleration, operator: Exists}]
    affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kept-affinity}]}}
    priorityClassName: kept-priority
    runtimeClassName: kept-runtime
    schedulerName: kept-scheduler
    podLabels: {name: kept-pod-label}
    podAnnotations: {name: kept-pod-annotation}
    extraEnv: [{name: NAME, value: kept-variable}]
    extraVolumes: [{name: extra, configMap: {name: kept-volume}}]
    extraVolumeMounts: [{name: extra, mountPath: /kept-mount}]
  replicas: 3
  volume: {size: 702Gi, storageClass: kept-coordinator-class}
  config: {replication: {policy: on_commit}, tls: {names: [kept-coordinator-config.example]}}

service: {type: NodePort, nodePort: 7003, annotations: {name: kept-service-annotation}, externalNames: [kept-external.example, 192.0.2.1]}

runners:
  <<: *pod
  replicas: 704
  devices: {count: 8, resource: vendor.example/kept-runner-chip, fromAnnotation: true, mountDriver: false, hostPaths: [/kept-runner-path]}
  privileged: false
  drainSeconds: 705
  updateStrategy: OnDelete
  volume: {size: 706Gi, storageClass: kept-runner-class}
  config: {labels: {name: kept-runner-config}}

pools:
  inherits: {}
  own:
    <<: *pod
    min: 710
    max: 711
    timeLimit: 712h
    handover: 713s
    idleTimeout: 714m
    startTimeout: 715s
    kueueQueue: kept-pool-queue
    slots: 716
    labels: {name: kept-pool-label}
    projects: [kept-pool-project]
    devices: {count: 2, resource: vendor.example/kept-pool-chip, fromAnnotation: true, mountDriver: true, hostPaths: [/kept-pool-path]}
    privileged: true
    config: {volumes: {kept-pool-config: {path: /data, projects: [name]}}}

poolDefaults:
  <<: *pod
  min: 730
  max: 731
  timeLimit: 732h
  handover: 733s
  idleTimeout: 734m
  startTimeout: 735s
  kueueQueue: kept-default-queue
  slots: 736
  labels: {name: kept-default-label}
  projects: [kept-default-project]
  devices: {count: 1, resource: vendor.example/kept-default-chip, fromAnnotation: false, mountDriver: false, hostPaths: [/kept-default-path]}
  privileged: false
  config: {labels: {note: kept-default-config}}

storage:
  <<: *pod
  always: true
  volume: {size: 740Gi, storageClass: kept-storage-class}
  config: {labels: {name: kept-storage-config}}

provisioner: *pod

monitor: {enabled: true, labels: {name: kept-monitor-label}, interval: 741s}

test:
  args: [--runner, kept-argument, --devices, 0]
  resources: {requests: {cpu: 742m}, limits: {memory: 743Mi}}
