package environments

import (
	"maps"

	"skerry.internal/envmgr"
	"skerry.internal/internal/base/netfallback"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
)

// applyFallback adapts a step that downloads to a host that has no gateway. It may well succeed without
// sockets, as with uploaded wheels.
func (s *Steps) applyFallback(l *execution.Launch, command *skerryv1.Command) {
	if s.NetworkFallback == "" || len(l.Build.Hosts) == 0 {
		return
	}
	l.Build.Hosts = nil
	if s.NetworkFallback == netfallback.Host {
		l.Network, l.HostNetwork, command.Network = netfallback.Host, true, netfallback.Host
	}
	if l.HostNetwork && s.Proxy != "" {
		maps.Copy(l.Env, map[string]string{"http_proxy": s.Proxy, "HTTP_PROXY": s.Proxy, "https_proxy": s.Proxy, "HTTPS_PROXY": s.Proxy, "no_proxy": s.NoProxy, "NO_PROXY": s.NoProxy})
	}
}

// fallbackNote explains why a step could not download, or is "".
func (s *Steps) fallbackNote(step envmgr.Step) string {
	if s.NetworkFallback != netfallback.NoSockets || len(step.Hosts) == 0 {
		return ""
	}
	return "this runner denies sockets, so nothing can be downloaded; use uploaded wheels or a local package directory, or ask the operator to set network.without_namespaces to host"
}
