package sandbox

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/linux/layer"
)

// limited imitates a host where a kind of namespace fails at its limit.
func limited(t *testing.T, option, kind, limit string, fallback Network) func(*Config) {
	t.Helper()
	bwrap, sysctls := brokenBwrap(t, option, "Creating new namespace failed: No space left on device"), t.TempDir()
	if err := os.Mkdir(filepath.Join(sysctls, "user"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(sysctls, "user", "max_"+kind+"_namespaces"), []byte(limit+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	return func(c *Config) { c.Bwrap, c.sysctls, c.NetworkFallback = bwrap, sysctls, fallback }
}

//skerry:test slow
func TestNamespaceLimitsAreNamed(t *testing.T) {
	for _, kind := range []string{"user", "mnt", "pid", "ipc", "uts", "net", "cgroup"} {
		option := "--unshare-" + strings.Replace(kind, "mnt", "user", 1)
		report := openHost(t, limited(t, option, kind, "0", "")).Report()
		text := report.String()
		if !strings.Contains(text, "sysctl -w user.max_"+kind+"_namespaces=") || (report.Tier == TierNone) == (kind == "cgroup") ||
			strings.Contains(text, "network.without_namespaces") != (kind == "net") {
			t.Errorf("%s:\n%s", kind, text)
		}
	}
}

//skerry:test slow
func TestFallbackNeedsAHostWithoutNamespaces(t *testing.T) {
	if report := openHost(t, func(c *Config) { c.NetworkFallback = NetworkHost }).Report(); !report.Has(NetworkAllowed) || strings.Contains(string(report.Tier), "host") {
		t.Errorf("a host that has them:\n%s", report)
	}
	if report := openHost(t, limited(t, "--unshare-net", "net", "100", NetworkHost)).Report(); report.Tier != TierNone {
		t.Errorf("a host that has used them up:\n%s", report)
	}
}

//skerry:test slow
func TestI7InstancesWithoutNetworkNamespaces(t *testing.T) {
	server, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	script := fmt.Sprintf("(exec 3<>/dev/tcp/%s) && echo reached; echo $SKERRY_NETWORK_FALLBACK", strings.Replace(server.Addr().String(), ":", "/", 1))
	w := newWorld(t, limited(t, "--unshare-net", "net", "0", NetworkNone))
	perRoot(t, func(t *testing.T, _ *world, root layer.Root) {
		for network, want := range map[Network]string{NetworkNone: "no-sockets\n", NetworkHost: "reached\nhost-network\n"} {
			m := w.startInstance(t, root, func(p *Policy) { p.Network = network })
			m.expect(t, "app", script, want)
			second := w.policy
			second.Workspace, second.Cwd, second.Root, second.Join = "", "/", &Root{Layer: &root}, m.Dir()
			second.Network, second.Args = network, []string{"bash", "-c", script}
			if r := w.begin(t, second, nil).end(t); r.stdout != want {
				t.Errorf("a second sandbox with %s: %+v", network, r)
			}
			m.stop(t)
		}
	})
	allowlist := w.policy
	allowlist.Args, allowlist.Network, allowlist.Egress = []string{"true"}, NetworkAllowlist, t.TempDir()
	if _, err := w.host.Command("ex_1", allowlist); !errors.Is(err, ErrGuarantee) {
		t.Errorf("an allowlist: %v", err)
	}
}
