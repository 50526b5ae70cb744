apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
# Without this, the kubelet changes sysctls of the whole host. See mask_sysctls in init.sh.
protectKernelDefaults: true
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication:
  x509: {clientCAFile: /run/node/cert.pem}
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
makeIPTablesUtilChains: false
oomScoreAdj: 0
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
clusterDNS: [10.244.0.1]
clusterDomain: cluster.local
