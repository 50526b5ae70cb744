apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: {kubeconfig: /run/node/kubeconfig.yaml}
mode: iptables
clusterCIDR: 10.244.0.0/24
oomScoreAdj: 0
# With other values, kube-proxy resizes the connection table of the whole host.
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
