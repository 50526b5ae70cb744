package conda

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
	"skerry.internal/internal/linux/hostprobe"
)

const told = `{"channels": ["https://conda.example/conda-forge/linux-64", "https://conda.example/conda-forge/noarch"]}`

// standIn is a command line of conda's family that says its version and where the
// default channel is.
func standIn(t *testing.T, name, version, info string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	script := "#!/bin/sh\ncase \"$1$CONDA_CHANNELS\" in\n--version) echo '" + version + "';;\ninfoconda-forge) echo '" + info + "';;\n*) exit 2;;\nesac\n"
	if err := os.WriteFile(path, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSources(t *testing.T) {
	const tuna, ustc = "https://mirrors.tuna.tsinghua.edu.cn/anaconda/cloud/", "https://mirrors.ustc.edu.cn/anaconda/cloud/"
	lock := func(url string) *envmgr.Lock {
		return &envmgr.Lock{Layers: []envmgr.Layer{{Manager: "conda", Packages: []envmgr.Package{{URL: url + "/noarch/x-1-0.conda"}}}}}
	}
	for name, c := range map[string]struct {
		cfg             Config
		change          envmgr.Change
		channels, hosts string
		reason          envmgr.Reason
		field           string
	}{
		"official":               {channels: "https://conda.example/conda-forge", hosts: "conda.example:443"},
		"preset":                 {cfg: Config{Preset: "tuna", ExtraHosts: []string{"cdn.example:443"}}, channels: tuna + "conda-forge", hosts: "cdn.example:443 mirrors.tuna.tsinghua.edu.cn:443"},
		"call over preset":       {cfg: Config{Preset: "tuna"}, change: envmgr.Change{Channels: []string{ustc + "conda-forge/"}}, channels: ustc + "conda-forge", hosts: "mirrors.ustc.edu.cn:443"},
		"names":                  {cfg: Config{Preset: "tuna", AllowChannels: []string{"bioconda"}}, change: envmgr.Change{Channels: []string{"bioconda", "conda-forge"}}, channels: tuna + "bioconda " + tuna + "conda-forge", hosts: "mirrors.tuna.tsinghua.edu.cn:443"},
		"a package's own":        {cfg: Config{Preset: "tuna", AllowChannels: []string{"bioconda"}}, change: envmgr.Change{Packages: []string{"bioconda::x", "conda-forge::y"}}, channels: tuna + "conda-forge " + tuna + "bioconda", hosts: "mirrors.tuna.tsinghua.edu.cn:443"},
		"huawei":                 {cfg: Config{Preset: "huawei"}, reason: envmgr.NoManager, field: "channels"},
		"huawei, URL":            {cfg: Config{Preset: "huawei"}, change: envmgr.Change{Channels: []string{tuna + "conda-forge"}}, channels: tuna + "conda-forge", hosts: "mirrors.tuna.tsinghua.edu.cn:443"},
		"not allowed":            {change: envmgr.Change{Channels: []string{"conda-forge", "bioconda"}}, reason: envmgr.NotAllowed, field: "channels[1]"},
		"URL not allowed":        {change: envmgr.Change{Channels: []string{"https://evil.example/conda-forge"}}, reason: envmgr.NotAllowed, field: "channels[0]"},
		"official, by URL":       {change: envmgr.Change{Channels: []string{"https://conda.example/conda-forge/"}}, channels: "https://conda.example/conda-forge", hosts: "conda.example:443"},
		"official, another name": {change: envmgr.Change{Channels: []string{"https://conda.example/bioconda"}}, reason: envmgr.NotAllowed, field: "channels[0]"},
		"any by https":           {cfg: Config{AllowChannels: []string{"*"}}, change: envmgr.Change{Channels: []string{"https://else.example/c"}}, channels: "https://else.example/c", hosts: "else.example:443"},
		"http is not any":        {cfg: Config{AllowChannels: []string{"*"}}, change: envmgr.Change{Channels: []string{"http://else.example/c"}}, reason: envmgr.NotAllowed, field: "channels[0]"},
		"credentials":            {cfg: Config{AllowChannels: []string{"*"}}, change: envmgr.Change{Channels: []string{"https://a:b@else.example/c"}}, reason: envmgr.Invalid, field: "channels[0]"},
		"offline":                {cfg: Config{Offline: true, AllowChannels: []string{"bioconda", "file:///srv/conda-forge/"}, ExtraHosts: []string{"x:1"}}, channels: "file:///srv/conda-forge"},
		"offline, by name":       {cfg: Config{Offline: true, AllowChannels: []string{"file:///srv/conda-forge"}}, change: envmgr.Change{Channels: []string{"conda-forge"}}, channels: "file:///srv/conda-forge"},
		"offline, none":          {cfg: Config{Offline: true}, reason: envmgr.NoManager},
		"offline, on network":    {cfg: Config{Offline: true, AllowChannels: []string{"bioconda", "file:///srv/c"}}, change: envmgr.Change{Channels: []string{"bioconda"}}, reason: envmgr.NotAllowed, field: "channels"},
		"offline, URL":           {cfg: Config{Offline: true, AllowChannels: []string{"https://a.example/c"}}, change: envmgr.Change{Channels: []string{"https://a.example/c"}}, reason: envmgr.NotAllowed, field: "channels[0]"},
		"index":                  {change: envmgr.Change{IndexURL: "https://pypi.example/simple"}, reason: envmgr.Invalid, field: "indexUrl"},
		"wheel":                  {change: envmgr.Change{Wheels: []envmgr.Wheel{{}}}, reason: envmgr.Invalid, field: "packages"},
		"lock by another mirror": {cfg: Config{Preset: "tuna"}, change: envmgr.Change{Lock: lock("https://conda.example/conda-forge")}, channels: tuna + "conda-forge", hosts: "mirrors.tuna.tsinghua.edu.cn:443"},
		"lock with its own":      {cfg: Config{AllowChannels: []string{"http://own.example/c"}}, change: envmgr.Change{Lock: lock("http://own.example/c")}, channels: "http://own.example/c", hosts: "own.example:80"},
	} {
		c.cfg.Python, c.cfg.Command = "/bin/sh", standIn(t, "micromamba", "2.8.1", told)
		s, err := New(c.cfg).Sources(t.Context(), c.change)
		var refused *envmgr.Error
		if c.reason != "" {
			if !errors.As(err, &refused) || refused.Reason != c.reason || refused.Field != c.field || refused.Remedy == "" {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		if err != nil || strings.Join(s.Channels, " ") != c.channels || strings.Join(s.Hosts, " ") != c.hosts {
			t.Errorf("%s: %+v %v", name, s, err)
		}
	}
}

func TestConformance(t *testing.T) {
	for _, l := range []envmgr.Language{envmgr.Python, envmgr.R} {
		m := New(Config{Python: "/bin/sh", Command: standIn(t, "micromamba", "2.8.1", told), Timeout: time.Minute})
		t.Run(string(l), func(t *testing.T) {
			envmgrtest.RunManager(t, envmgrtest.Subject{Manager: m, Language: l, Package: "zlib", Locked: envmgr.Package{Manager: "conda", Name: "zlib", Version: "1.2", Build: "h1_0",
				SHA256: strings.Repeat("a", 64), URL: "https://conda.example/conda-forge/noarch/zlib-1.2-h1_0.conda"},
				Foreign: []envmgr.Change{{IndexURL: "https://pypi.example/simple"}, {Channels: []string{"evil"}}}})
		})
	}
}

func TestToolIsFound(t *testing.T) {
	for name, c := range map[string]struct {
		path string
		want string // "": it is taken
	}{
		"micromamba":     {standIn(t, "micromamba", "2.8.1", told), ""},
		"mamba":          {standIn(t, "mamba", "2.1.0", told), ""},
		"conda":          {standIn(t, "conda", "conda 24.5.0", told), ""},
		"mamba 1":        {standIn(t, "mamba", "mamba 1.5.8\nconda 24.5.0", told), "2.0 is needed"},
		"old conda":      {standIn(t, "conda", "conda 4.14.0", told), "23.10 is needed"},
		"no version":     {standIn(t, "conda", "hello", told), "does not say its version"},
		"another":        {standIn(t, "pixi", "1.0.0", told), "neither micromamba"},
		"not there":      {"/usr/bin/no-such/conda", "does not run"},
		"no channels":    {standIn(t, "conda", "conda 24.5.0", `{"channels": []}`), "no URL of the channel"},
		"no JSON":        {standIn(t, "conda", "conda 24.5.0", "<html>"), "can't be read"},
		"with a token":   {standIn(t, "conda", "conda 24.5.0", `{"channels": ["https://u:secret@conda.example/conda-forge/noarch"]}`), "no address"},
		"rattler, wrong": {"", "no py-rattler"},
	} {
		cfg := Config{Python: "/usr/bin/python3", Command: c.path}
		if c.path == "" {
			cfg.Rattler = t.TempDir()
		}
		err := New(cfg).Available(t.Context())
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%s: %v", name, err)
		}
	}
	// Without a configuration it is looked for, where sandboxes see it.
	path := standIn(t, "mamba", "2.1.0", told)
	t.Setenv("PATH", filepath.Dir(path))
	if err := New(Config{Python: "/bin/sh"}).Available(t.Context()); err == nil || !strings.Contains(err.Error(), "sandbox.read_only") {
		t.Errorf("a hidden one: %v", err)
	}
	m := New(Config{Python: "/bin/sh", Shown: []string{filepath.Dir(path)}})
	if err := m.Available(t.Context()); err != nil || m.found.name != "mamba" || m.found.path != path {
		t.Errorf("%+v %v", m.found, err)
	}
	t.Setenv("PATH", t.TempDir())
	if err := New(Config{Python: "/bin/sh"}).Available(t.Context()); err == nil || !strings.Contains(err.Error(), "none of micromamba") {
		t.Errorf("none: %v", err)
	}
}

func TestLockedPackages(t *testing.T) {
	good := envmgr.Package{Name: "x", Version: "1.0", Build: "py_0", SHA256: strings.Repeat("a", 64), URL: "https://conda.example/conda-forge/noarch/x-1.0-py_0.conda"}
	m := New(Config{})
	if err := m.CheckLocked("lock.layers[0]", []envmgr.Package{good}); err != nil {
		t.Error(err)
	}
	for name, change := range map[string]func(*envmgr.Package){
		"no name": func(p *envmgr.Package) { p.Name = "" }, "an option": func(p *envmgr.Package) { p.Name = "-x" }, "a bad MD5": func(p *envmgr.Package) { p.MD5 = "0\nx" },
		"a line break": func(p *envmgr.Package) { p.Build = "0\n@EXPLICIT" }, "another file": func(p *envmgr.Package) { p.URL = strings.Replace(p.URL, "x-1.0", "y-1.0", 1) },
		"another channel":  func(p *envmgr.Package) { p.URL = "https://evil.example/c/noarch/x-1.0-py_0.conda" },
		"credentials":      func(p *envmgr.Package) { p.URL = strings.Replace(p.URL, "//", "//a:b@", 1) },
		"another platform": func(p *envmgr.Package) { p.URL = strings.Replace(p.URL, "noarch", "osx-64", 1) },
		"no URL":           func(p *envmgr.Package) { p.URL = "" }, "a fragment": func(p *envmgr.Package) { p.URL += "#x" },
	} {
		bad := good
		change(&bad)
		var refused *envmgr.Error
		if err := m.CheckLocked("lock.layers[0]", []envmgr.Package{good, bad}); !errors.As(err, &refused) || refused.Field != "lock.layers[0].packages[1]" || refused.Remedy == "" {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestConfiguredChannels(t *testing.T) {
	for channel, legal := range map[string]bool{"bioconda": true, "*": true, "https://a.example/c": true, "file:///srv/c": true, "http://10.0.0.1:8080/c": true, "acme/label/dev": true,
		"defaults": false, "-c": false, "a b": false, "https://u:p@a.example/c": false, "file://host/c": false, "ftp://a/c": false, "https://a.example/c?x": false} {
		if err := CheckChannels([]string{channel}); (err == nil) != legal {
			t.Errorf("%q: %v", channel, err)
		}
	}
}

func TestKilledToolIsNotPassedOver(t *testing.T) {
	dir := filepath.Dir(standIn(t, "mamba", "2.1.0", told))
	preferred := filepath.Join(dir, "micromamba")
	if err := os.WriteFile(preferred, []byte("#!/bin/sh\nkill -KILL $$\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	m := New(Config{Python: "/bin/sh", Shown: []string{dir}})
	if err := m.Available(t.Context()); !errors.Is(err, hostprobe.ErrInconclusive) {
		t.Fatalf("found %+v: %v", m.found, err)
	}
	if err := os.Rename(standIn(t, "micromamba", "1.0.0", told), preferred); err != nil {
		t.Fatal(err)
	}
	if err := m.Available(t.Context()); err != nil || m.found.name != "mamba" {
		t.Errorf("beside an old micromamba, found %+v: %v", m.found, err)
	}
}
