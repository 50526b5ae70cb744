package pip

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
)

// F39: what an agent names is a package or refused, never an option, a place or
// another line.
func TestF39HostileRequirements(t *testing.T) {
	hostile := []string{
		"--index-url=https://evil.example", "-r requirements.txt", "-e .", "-", "--", "-i", "--pre", "--trusted-host=x", "-c constraints.txt",
		"--extra-index-url https://evil.example", "--no-deps", "--target=/", "--config-settings=x", "--install-option=x", "-fhttp://evil.example",
		"numpy --index-url https://evil.example", "numpy -r x", "numpy;-r x", "numpy\n--index-url=https://evil.example", "numpy\r-r x", "numpy\x00", "numpy\v",
		"git+https://evil.example/x", "git+ssh://git@evil.example/x.git", "hg+https://evil.example/x", "svn+https://evil.example", "bzr+ssh://evil.example",
		"https://evil.example/x.whl", "http://127.0.0.1/x.tar.gz", "file:///etc/passwd", "file:x", "ftp://evil.example/x", "FILE:///etc/passwd",
		"numpy @ https://evil.example/x.whl", "numpy@https://evil.example/x.whl", "numpy @ file:///etc/passwd", "numpy[x]@git+https://evil.example", "name@host:x",
		"/etc/passwd", "./x", "../x.whl", "x/y", "~/x", "..", ".", "x\\y", "C:\\x", "$HOME/x", "${HOME}", "`id`", "$(id)", "numpy;", "numpy ;", "numpy; os", "numpy; os_name",
		"numpy; os_name ==", "numpy; os_name == nt", "numpy; evil == 'x'", "numpy; os_name == 'a' and", "numpy; (os_name == 'a'", "numpy; os_name == 'a')", "numpy; 'a'",
		"numpy[", "numpy]", "numpy[-x]", "numpy[x", "numpy[x;y]", "numpy[x y]", "numpy==", "numpy=1", "numpy>>1", "numpy==1,", "numpy==1,,2", "numpy (1)", "numpy(==1", "numpy 1.0",
		"numpy==1 --hash=sha256:00", "numpy==1 ; os_name == 'a' --hash=x", "=numpy", "[x]", ">=1", "numpy>=1 #x", "#x", "numpy==*", "num py", "numpy==1.0/2", "naïve", "numpy==1\u200b",
		" numpy", "numpy ", "", strings.Repeat("x", envmgr.MaxSpec+1), "\xff\xfe",
	}
	service := envmgr.New(envmgr.Config{Managers: []envmgr.Manager{New(Config{})}}, nil, nil, nil, nil)
	for _, spec := range hostile {
		_, err := service.CheckPackages("pip", envmgr.OpInstall, []string{"attrs", spec})
		var refused *envmgr.Error
		if !errors.As(err, &refused) || refused.Field != "packages[1]" || refused.Remedy == "" {
			t.Errorf("%q: %v", spec, err)
		}
	}
	if len(hostile) < 60 {
		t.Errorf("only %d", len(hostile))
	}
}

func TestConformance(t *testing.T) {
	site := `{"index":"https://pypi.example/simple","files":["files.example:443"]}`
	uv := filepath.Join(t.TempDir(), "uv")
	if err := os.WriteFile(uv, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, program := range []string{"", uv} {
		m := New(Config{Interpreter: python(t, site), UV: program, Timeout: time.Minute})
		t.Run(m.Name(), func(t *testing.T) {
			envmgrtest.RunManager(t, envmgrtest.Subject{Manager: m, Language: envmgr.Python, Package: "attrs",
				Locked:  envmgr.Package{Manager: "pip", Name: "attrs", Version: "23.1", SHA256: strings.Repeat("a", 64)},
				Foreign: []envmgr.Change{{Channels: []string{"conda-forge"}}, {IndexURL: "https://evil.example/simple"}}})
		})
	}
}

func TestLegalRequirements(t *testing.T) {
	for spec, want := range map[string]string{
		"numpy": "numpy", "numpy==1.26.4": "numpy==1.26.4", "numpy>=1.24,<3": "numpy>=1.24,<3", "numpy >= 1.24 , < 3": "numpy>=1.24,<3",
		"pandas[parquet,excel]>=2": "pandas[parquet,excel]>=2", "pandas [ parquet , excel ] >= 2": "pandas[parquet,excel]>=2", "x[]": "x",
		"ruamel.yaml": "ruamel.yaml", "zope.interface>=5": "zope.interface>=5", "Flask_Login": "Flask_Login", "A": "A", "x2": "x2",
		"torch==2.3.0+cpu": "torch==2.3.0+cpu", "x==1!2.0": "x==1!2.0", "x==1.*": "x==1.*", "x!=1.5.*,>=1": "x!=1.5.*,>=1", "x~=1.4.2": "x~=1.4.2",
		"x===1.0-local": "x===1.0-local", "x==1.0rc1": "x==1.0rc1", "x==1.0.post1.dev2": "x==1.0.post1.dev2", "x(>=1,<2)": "x>=1,<2", "x (>=1)": "x>=1",
		"x; python_version < '3.12'": "x ; python_version < '3.12'",
		`x>=1 ; (sys_platform == "linux" or os_name == 'nt') and python_version >= "3.8"`: `x>=1 ; (sys_platform == "linux" or os_name == 'nt') and python_version >= "3.8"`,
		"x; 'linux' in sys_platform":            "x ; 'linux' in sys_platform",
		"x; sys_platform not in 'win32 cygwin'": "x ; sys_platform not in 'win32 cygwin'",
		"x[y]==1; extra == 'z'":                 "x[y]==1 ; extra == 'z'",
	} {
		got, err := Requirement("packages[0]", spec)
		if err != nil || got != want {
			t.Errorf("%q: %q, %v", spec, got, err)
		}
	}
}

func TestNamesOfUninstalls(t *testing.T) {
	for _, spec := range []string{"x==1", "x[y]", "x;y", "-y", "a b", "x/y", "--yes", "x@y"} {
		if _, err := Name("packages[0]", spec); err == nil {
			t.Errorf("%q is not a name", spec)
		}
	}
	if _, err := Name("packages[0]", "ruamel.yaml"); err != nil {
		t.Error(err)
	}
}

func FuzzRequirement(f *testing.F) {
	f.Add("numpy[x]>=1,<2 ; os_name == 'posix'")
	f.Fuzz(func(t *testing.T, spec string) {
		if envmgr.CheckText("x", spec, envmgr.MaxSpec) != nil {
			return
		}
		got, err := Requirement("x", spec)
		if err != nil {
			return
		}
		if strings.HasPrefix(got, "-") || strings.ContainsAny(got, "\n\r\x00@\\/") && !strings.Contains(got, ";") {
			t.Errorf("%q became %q", spec, got)
		}
		again, err := Requirement("x", got)
		if err != nil || again != got {
			t.Errorf("%q became %q and that %q, %v", spec, got, again, err)
		}
	})
}

func TestIndexURLs(t *testing.T) {
	m := New(Config{AllowIndexes: []string{"http://127.0.0.2:8080/simple", "https://mirror.example/pypi/simple/"}})
	for _, u := range []string{"http://127.0.0.2:8080/simple/", "https://mirror.example/pypi/simple", Presets["tuna"], Presets["ustc"] + "/"} {
		if err := m.checkIndex(u); err != nil {
			t.Errorf("%s: %v", u, err)
		}
	}
	for u, reason := range map[string]envmgr.Reason{
		"https://evil.example/simple": envmgr.NotAllowed, "https://mirror.example/other": envmgr.NotAllowed, "https://mirror.example.evil/pypi/simple": envmgr.NotAllowed,
		"http://mirror.example/pypi/simple": envmgr.Invalid, "file:///etc": envmgr.Invalid, "ftp://x/y": envmgr.Invalid, "//mirror.example/pypi/simple": envmgr.Invalid,
		"https://u:p@mirror.example/pypi/simple": envmgr.Invalid, "https://mirror.example/pypi/simple?x=1": envmgr.Invalid, "https://mirror.example/pypi/simple#x": envmgr.Invalid,
		"https://mirror.example/pypi/../simple": envmgr.Invalid, "https://mirror.example/pypi/simple -r x": envmgr.Invalid, "--index-url": envmgr.Invalid, "https:": envmgr.Invalid,
		"https://mirror.example/pypi/simple\n": envmgr.Invalid, "https://mirror.example\\@evil.example/": envmgr.Invalid, "https:mirror.example": envmgr.Invalid,
		"": envmgr.Invalid, "https://" + strings.Repeat("x", envmgr.MaxURL): envmgr.OverLimit, "javascript:x": envmgr.Invalid, "https://mirror.example/pypi/simple?": envmgr.Invalid,
	} {
		var refused *envmgr.Error
		if err := m.checkIndex(u); !errors.As(err, &refused) || refused.Reason != reason || refused.Field != "indexUrl" {
			t.Errorf("%.80q: %v", u, err)
		}
	}
}

func TestWheelNames(t *testing.T) {
	for name, legal := range map[string]bool{"x-1.0-py3-none-any.whl": true, "x_y-1.0+cpu-1-cp311-cp311-manylinux_2_17_x86_64.manylinux2014_x86_64.whl": true,
		"x.whl": false, "-x-1.0-py3-none-any.whl": false, "x-1.0-py3-none-any.zip": false, "x y-1.0-py3-none-any.whl": false, "x-1.0-py3-none-any.whl\n": false, "../x-1.0-py3-none-any.whl": false} {
		if err := CheckWheel("packages[0]", name); (err == nil) != legal {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// python stands for an interpreter whose pip is configured so.
func python(t *testing.T, site string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "python3")
	if err := os.WriteFile(path, []byte("#!/bin/sh\necho '"+site+"'\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSources(t *testing.T) {
	official := `{"index":"https://pypi.example/simple","extra":["http://extra.example:8080/simple"],"files":["files.example:443"],"cert":"","version":"3.11.2"}`
	for name, c := range map[string]struct {
		cfg    Config
		site   string
		change envmgr.Change
		index  string
		hosts  string
		reason envmgr.Reason
	}{
		"official":     {site: official, index: "https://pypi.example/simple", hosts: "extra.example:8080 files.example:443 pypi.example:443"},
		"preset":       {cfg: Config{Preset: "tuna"}, site: official, index: Presets["tuna"], hosts: "pypi.tuna.tsinghua.edu.cn:443"},
		"call":         {cfg: Config{Preset: "tuna"}, site: official, change: envmgr.Change{IndexURL: Presets["ustc"]}, index: Presets["ustc"], hosts: "mirrors.ustc.edu.cn:443"},
		"extra hosts":  {cfg: Config{Preset: "tuna", ExtraHosts: []string{"cdn.example:443"}}, site: official, index: Presets["tuna"], hosts: "cdn.example:443 pypi.tuna.tsinghua.edu.cn:443"},
		"offline":      {cfg: Config{Offline: true, FindLinks: []string{"/srv/wheels"}, ExtraHosts: []string{"cdn.example:443"}}, site: official},
		"offline call": {cfg: Config{Offline: true}, site: official, change: envmgr.Change{IndexURL: Presets["ustc"]}, reason: envmgr.NotAllowed},
		"its Python":   {cfg: Config{Preset: "tuna"}, site: official, change: envmgr.Change{Python: "3.11"}, index: Presets["tuna"], hosts: "pypi.tuna.tsinghua.edu.cn:443"},
		"other Python": {site: official, change: envmgr.Change{Python: "3.1"}, reason: envmgr.Invalid},
		"offline 3.12": {cfg: Config{Offline: true}, site: official, change: envmgr.Change{Python: "3.12"}, reason: envmgr.Invalid},
		"channels":     {site: official, change: envmgr.Change{Channels: []string{"conda-forge"}}, reason: envmgr.Invalid},
		"credentials":  {site: `{"index":"https://user:secret@pypi.example/simple"}`, reason: envmgr.NoManager},
		"no URL":       {site: `{"index":"secret"}`, reason: envmgr.NoManager},
		"no answer":    {site: `oops`, reason: envmgr.NoManager},
	} {
		c.cfg.Interpreter = python(t, c.site)
		s, err := New(c.cfg).Sources(t.Context(), c.change)
		var refused *envmgr.Error
		if c.reason != "" {
			if !errors.As(err, &refused) || refused.Reason != c.reason || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		if err != nil || s.Index != c.index || strings.Join(s.Hosts, " ") != c.hosts || s.Offline != c.cfg.Offline {
			t.Errorf("%s: %+v %v", name, s, err)
		}
	}
}
