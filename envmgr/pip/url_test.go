package pip

import (
	"errors"
	"strings"
	"testing"

	"skerry.internal/envmgr"
)

func TestURLsFollowTheSourcePolicy(t *testing.T) {
	cfg := Config{Interpreter: python(t, `{"index":"https://pypi.example/simple","files":["files.example:443"]}`), GitHosts: []string{"git.example"},
		AllowIndexes: []string{"http://lab.example/wheels/", "https://torch.example/whl/stable.html"}, FindLinks: []string{"/srv/wheels"}}
	// Each way to name a URL gives the same answer.
	ways := func(m *Manager, url string) (all []envmgr.Reason) {
		_, named := m.Check("f", []string{"x @ " + url}, envmgr.OpInstall)
		_, linked := m.Sources(t.Context(), envmgr.Change{FindLinks: []string{url}})
		for _, err := range []error{named, linked, m.CheckLocked("f", []envmgr.Package{{Name: "x", Version: "1", Source: urlSource, URL: url}})} {
			refused := &envmgr.Error{}
			if errors.As(err, &refused); strings.Contains(refused.Error(), "secret") {
				t.Errorf("%s: %v", url, err)
			}
			all = append(all, refused.Reason)
		}
		return all
	}
	check := func(cfg Config, want envmgr.Reason, urls ...string) {
		t.Helper()
		for _, url := range urls {
			if got := ways(New(cfg), url); got[0] != want || got[1] != want || got[2] != want {
				t.Errorf("%s: %q, want %q", url, got, want)
			}
		}
	}
	check(cfg, "", "http://lab.example/wheels/x.zip", "https://torch.example/whl/cpu/x-1%2Bcpu-py3-none-any.whl", "https://git.example/a/archive/v1.zip", "https://files.example/p/x.zip")
	check(cfg, envmgr.NotAllowed, "http://lab.example/wheels2/x.zip", "http://lab.example:81/wheels/x.zip", "https://lab.example:80/wheels/x.zip", "https://other.example/x.zip", "http://git.example/x.zip")
	check(cfg, envmgr.Invalid, "http://lab.example/wheels/../x.zip", "http://lab.example/wheels/%2e%2e/x.zip", "http://u:secret@lab.example/wheels/x.zip", "http://lab.example/wheels/${A}.zip")
	for dir, allowed := range map[string]bool{"/srv/wheels/a": true, "/srv/wheels2": false, "/srv/wheels/../keys": false} {
		if _, err := New(cfg).Sources(t.Context(), envmgr.Change{FindLinks: []string{dir}}); (err == nil) != allowed {
			t.Errorf("%s: %v", dir, err)
		}
	}
	cfg.AllowIndexes = append(cfg.AllowIndexes, "*")
	check(cfg, envmgr.NotAllowed, "http://other.example/x.zip")
	s, err := New(cfg).Sources(t.Context(), envmgr.Change{Packages: []string{"https://other.example/x.zip"}, FindLinks: []string{"http://lab.example/wheels"}})
	if site := strings.Join(s.SiteHosts, " "); err != nil || !strings.Contains(strings.Join(s.Hosts, " "), "other.example:443") || strings.Contains(site, "other") || !strings.Contains(site, "lab.example:80") {
		t.Errorf("%+v, %v", s, err)
	}
	cfg.Offline = true
	check(cfg, envmgr.NotAllowed, "http://lab.example/wheels/x.zip")
}

func TestLockedOptions(t *testing.T) {
	for options, valid := range map[string]bool{"--no-deps --config-settings='a=b c'": true, "--index-url=https://other.example": false, "--no-deps\n--pre": false, "; os_name == 'nt'": false} {
		if err := New(Config{}).CheckLocked("lock", []envmgr.Package{{Name: "x", Version: "1", Options: options}}); (err == nil) != valid {
			t.Errorf("%q: %v", options, err)
		}
	}
}
