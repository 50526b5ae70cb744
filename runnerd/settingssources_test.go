package runnerd

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/api/visit"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox"
)

// reportsOf returns those of r1 and r2, whose hosts each have an address of their own, and the same one on a bridge.
func reportsOf(configure func(c *Config, host *hostFacts)) (home, there *skerryv1.SettingsReport) {
	report := func(name, address string) *skerryv1.SettingsReport {
		c := DefaultConfig()
		c.Name = name
		host := hostFacts{backend: sandbox.Bubblewrap, addresses: []netip.Addr{netip.MustParseAddr(address), netip.MustParseAddr("172.17.0.1")}}
		configure(&c, &host)
		return c.settingsReport(host)
	}
	return report("r1", "192.0.2.1"), report("r2", "192.0.2.2")
}

func wantObstacle(t *testing.T, got, want string) {
	t.Helper()
	if (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("the obstacle is %q, want %q", got, want)
	}
}

func TestAChangeNeedsTheHomesPackageSources(t *testing.T) {
	const shared = "environments.shared_id"
	for name, c := range map[string]struct {
		configure func(c *Config, host *hostFacts)
		key       string
	}{
		"defaults":            {func(*Config, *hostFacts) {}, ""},
		"directory":           {func(c *Config, _ *hostFacts) { c.Environments.FindLinks = []string{"/srv/wheels"} }, shared},
		"file channel":        {func(c *Config, _ *hostFacts) { c.Environments.AllowChannels = []string{"file:///srv/conda"} }, shared},
		"loopback index":      {func(c *Config, _ *hostFacts) { c.Environments.AllowIndexes = []string{"http://[::1]:3141/simple"} }, shared},
		"localhost":           {func(c *Config, _ *hostFacts) { c.Environments.AllowGitHosts = []string{"localhost:3000"} }, shared},
		"bridge":              {func(c *Config, _ *hostFacts) { c.Environments.CRAN = "http://172.17.0.1/cran" }, shared},
		"server on the home":  {func(c *Config, _ *hostFacts) { c.Environments.CRAN = "http://192.0.2.1/cran" }, ""},
		"loopback proxy":      {func(c *Config, _ *hostFacts) { c.Network.UpstreamProxy.URL = "http://127.0.0.1:3128" }, shared},
		"same pip.conf":       {func(_ *Config, h *hostFacts) { h.toolURLs = []string{"https://mirror.example/simple"} }, ""},
		"other pip.conf":      {func(c *Config, h *hostFacts) { h.toolURLs = []string{"https://" + c.Name + ".example/simple"} }, shared},
		"pip.conf's loopback": {func(_ *Config, h *hostFacts) { h.toolURLs = []string{"http://127.0.0.1:3141/simple"} }, shared},
		"other key":           {func(c *Config, _ *hostFacts) { c.Environments.Offline = c.Name == "r2" }, "environments.offline"},
		"other shared_id":     {func(c *Config, _ *hostFacts) { c.Environments.SharedID = c.Name }, shared},
		"declared": {func(c *Config, h *hostFacts) {
			h.toolURLs = []string{"https://" + c.Name + ".example/simple"}
			c.Environments.FindLinks = []string{"/srv/wheels"}
			c.Environments.SharedID = "nfs"
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			home, there := reportsOf(c.configure)
			_, remedy := visit.ChangeObstacle("r1", home, there)
			wantObstacle(t, remedy, c.key)
			wantObstacle(t, obstacleOf(visit.Command{}, home, there), "")
		})
	}
}

func TestAChangeNeedsTheHomesVersionOfPython(t *testing.T) {
	dir := t.TempDir()
	home, there := reportsOf(func(c *Config, _ *hostFacts) {
		c.Environments.Python = filepath.Join(dir, "python3")
		target := filepath.Join(dir, map[string]string{"r1": "python3.14", "r2": "python3.15"}[c.Name])
		_ = os.Remove(c.Environments.Python) // that of the other host
		if err := errors.Join(os.WriteFile(target, nil, 0o755), os.Symlink(target, c.Environments.Python)); err != nil {
			t.Fatal(err)
		}
	})
	obstacle, _ := visit.ChangeObstacle("r1", home, there)
	wantObstacle(t, obstacle, "it has python3.15, and r1 has python3.14")
}

func TestContainerdsImagesAreComparedByDigest(t *testing.T) {
	for name, c := range map[string]struct {
		listed string
		// digests has the known ones, by runner and image.
		digests          map[string]string
		plain, withImage string
	}{
		"same default":     {"lab.example/a:1", map[string]string{"r1 base:1": "x", "r2 base:1": "x"}, "", ""},
		"other default":    {"lab.example/a:1", map[string]string{"r1 base:1": "x", "r2 base:1": "y"}, "sandbox.containerd.image", "sandbox.containerd.image"},
		"unknown on one":   {"lab.example/a:1", map[string]string{"r1 base:1": "x", "r2 lab.example/a:1": "y"}, "", ""},
		"other listed tag": {"lab.example/a:1", map[string]string{"r1 lab.example/a:1": "x", "r2 lab.example/a:1": "y"}, "", "sandbox.images"},
		"own registry":     {"127.0.0.1:5000/a:1", nil, "", "sandbox.images"},
		"by digest":        {"127.0.0.1:5000/a@sha256:" + strings.Repeat("1", 64), nil, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			home, there := reportsOf(func(config *Config, host *hostFacts) {
				config.Sandbox.Containerd.Image = "base:1"
				config.Sandbox.Images = []string{c.listed}
				host.backend = sandbox.Containerd
				host.imageDigest = func(image string) string { return c.digests[config.Name+" "+image] }
			})
			wantObstacle(t, obstacleOf(visit.Command{}, home, there), c.plain)
			wantObstacle(t, obstacleOf(visit.Command{Image: true}, home, there), c.withImage)
			if differs := visit.OtherDefaultImage(home, there); differs != (c.plain != "") {
				t.Errorf("the default images differ: %t", differs)
			}
		})
	}
}

func obstacleOf(command visit.Command, home, there *skerryv1.SettingsReport) string {
	return command.Obstacle(command.Terms("r1", home.Command, home.Content), there)
}

func TestAProxyOnTheHostIsOneOfItsOwnServers(t *testing.T) {
	for name, c := range map[string]struct{ proxy, sharedID, want string }{
		"loopback":    {"http://localhost:3128", "", "network.policies.pypi.shared_id"},
		"declared":    {"http://192.0.2.1:3128", "site", ""},
		"on the home": {"http://192.0.2.1:3128", "", "network.policies.pypi.shared_id"},
		"elsewhere":   {"http://proxy.example:3128", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			home, there := reportsOf(func(config *Config, _ *hostFacts) {
				config.Network.UpstreamProxy.URL = c.proxy
				config.Network.Policies = map[string]NetworkPolicy{"pypi": {Allow: []string{"pypi.org:443"}, SharedID: c.sharedID}}
			})
			wantObstacle(t, obstacleOf(visit.Command{Network: "pypi"}, home, there), c.want)
			wantObstacle(t, obstacleOf(visit.Command{}, home, there), "")
		})
	}
}

func TestAReplacedMirrorCountsUntilTheDaemonRestarts(t *testing.T) {
	var tools toolHistory
	for _, step := range [][2]string{{"one", "one"}, {"one", "one"}, {"two", "two one"}, {"", "two one"}, {"one", "one two"}} {
		if got := strings.Join(tools.add(strings.Fields(step[0])), " "); got != step[1] {
			t.Errorf("after %q: got %q, want %q", step[0], got, step[1])
		}
	}
}
