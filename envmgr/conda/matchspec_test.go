package conda

import (
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
)

// F39: what an agent names is a package of an allowed channel or refused, never an
// option, a place or another line.
func TestF39HostileMatchSpecs(t *testing.T) {
	hostile := []string{
		"--channel=https://evil.example", "-c evil", "-", "--", "--file=/etc/passwd", "--prefix=/", "--no-deps", "-y", "-n base", "--offline",
		"numpy --channel evil", "numpy -c evil", "numpy\n--channel=evil", "numpy\r-c evil", "numpy\x00", "numpy\v", "numpy\t1", "@EXPLICIT",
		"https://evil.example/linux-64/x-1-0.conda", "http://127.0.0.1/x.tar.bz2", "file:///etc/passwd", "file:x", "ftp://evil.example/x", "FILE:///etc/x.conda",
		"git+https://evil.example/x", "/etc/passwd", "./x-1-0.conda", "../x.tar.bz2", "x/y", "~/x", ".", "..", "x\\y", "$HOME", "`id`", "$(id)", "num py;id", "numpy;", "numpy|", "numpy&",
		"evil::numpy", "defaults::numpy", "evil/label/main::numpy", "evil/linux-64::numpy", "https://evil.example::numpy", "https://evil.example/conda-forge::numpy", "file:///etc::numpy",
		"::numpy", "conda-forge::", "conda-forge::evil::numpy", "conda-forge:numpy", "a:b:numpy", "../conda-forge::numpy", "conda-forge/../evil::numpy", "https://user:secret@mirror.example/bio::x",
		"numpy[url=https://evil.example/x-1-0.conda]", "numpy[url='file:///x-1-0.conda']", "numpy[channel=evil]", "numpy[channel='https://evil.example/c']", "numpy[channel=]",
		"conda-forge::numpy[channel=evil]", "numpy[fn=x-1-0.conda]", "numpy[when='python']", "numpy[extras=[a]]", "numpy[track_features=x]", "numpy[license=MIT]", "numpy[version]",
		"numpy[", "numpy]", "numpy[version='1']x", "numpy[version='1'", "numpy[version='1\"]", "numpy[build='a b']", "numpy[build='^a$']", "numpy[md5=x]", "numpy[sha256=00]", "numpy[subdir=win-64]", "numpy[subdir=../x]",
		"numpy==", "numpy=", "numpy>", "numpy>=1,", "numpy>=1,,2", "numpy=>1", "numpy>>1", "numpy>1.*", "numpy (>=1)", "numpy(>=1)", "numpy 1 2 3", "numpy==1/2", "numpy=1=2=3", "numpy@1", "numpy=^1$", "numpy*", "*", "*openblas",
		"=1", ">=1", "[version=1]", "naïve", "numpy\u200b", " numpy", "numpy ", "", strings.Repeat("x", envmgr.MaxSpec+1), strings.Repeat("x", 129), "\xff\xfe",
	}
	service := envmgr.New(envmgr.Config{Managers: []envmgr.Manager{New(Config{AllowChannels: []string{"https://mirror.example/bio", "*"}})}}, nil, nil, nil, nil)
	strict := envmgr.New(envmgr.Config{Managers: []envmgr.Manager{New(Config{})}}, nil, nil, nil, nil)
	for _, spec := range hostile {
		by := service
		if strings.Contains(spec, "https://evil") {
			by = strict // which "*" allows
		}
		_, err := by.CheckPackages("conda", envmgr.OpInstall, []string{"zlib", spec})
		var refused *envmgr.Error
		if !errors.As(err, &refused) || refused.Field != "packages[1]" || refused.Remedy == "" {
			t.Errorf("%q: %v", spec, err)
		}
	}
	if len(hostile) < 60 {
		t.Errorf("only %d", len(hostile))
	}
}

// legal are specs as people write them, with the form that tools are given.
var legal = map[string]string{
	"numpy": "numpy", "NumPy": "numpy", "_libgcc_mutex": "_libgcc_mutex", "ca-certificates": "ca-certificates", "r-data.table": "r-data.table", "7zip": "7zip",
	"numpy>=1.20,<2": "numpy[version='>=1.20,<2']", "numpy >= 1.20 , < 2": "numpy[version='>=1.20,<2']", "numpy>=1.8|==1.7.1": "numpy[version='>=1.8|==1.7.1']",
	"python=3.11.*": "python[version='3.11.*']", "python=3.11": "python[version='3.11.*']", "python 3.11": "python[version='==3.11']", "python 3.11.*": "python[version='3.11.*']",
	"python==3.11.2": "python[version='==3.11.2']", "python[version=3.11]": "python[version='==3.11']", "python[version='=3.11']": "python[version='3.11.*']",
	"numpy[version='>=1.2',build=py311*]": "numpy[version='>=1.2',build='py311*']", "numpy[build=py311*, version=\">=1.2\"]": "numpy[version='>=1.2',build='py311*']",
	"libblas=*=*openblas": "libblas[build='*openblas']", "libblas * *openblas": "libblas[build='*openblas']", "libblas[build=*openblas]": "libblas[build='*openblas']",
	"_libgcc_mutex=0.1=conda_forge": "_libgcc_mutex[version='==0.1',build='conda_forge']", "numpy=1.7=py27_0": "numpy[version='==1.7',build='py27_0']",
	"numpy 1.7 py27_0": "numpy[version='==1.7',build='py27_0']", "numpy>=1.2 py*": "numpy[version='>=1.2',build='py*']", "numpy=1.7.*=py*": "numpy[version='1.7.*',build='py*']",
	"x~=1.4.2": "x[version='~=1.4.2']", "x!=1.5.*,>=1": "x[version='!=1.5.*,>=1']", "x!=1.5": "x[version='!=1.5']", "x>=1.*": "x[version='>=1']", "x=2021a": "x[version='2021a.*']", "x==1!2.0": "x[version='==1!2.0']",
	"x==1.2+cu12": "x[version='==1.2+cu12']", "x=*": "x", "x[]": "x", "x==1.0rc1": "x[version='==1.0rc1']",
	"conda-forge::x": "conda-forge::x", "conda-forge::x>=1": "conda-forge::x[version='>=1']", "x[channel=conda-forge]": "conda-forge::x", "bioconda::x": "bioconda::x",
	"conda-forge/noarch::x": "conda-forge::x[subdir='noarch']", "https://mirror.example/bio::x=1": "https://mirror.example/bio::x[version='1.*']",
	"https://mirrors.tuna.tsinghua.edu.cn/anaconda/cloud/conda-forge::x": "https://mirrors.tuna.tsinghua.edu.cn/anaconda/cloud/conda-forge::x",
	"x[build_number='>=3']": "x[build_number='>=3']", "x[md5=" + strings.Repeat("a", 32) + "]": "x[md5='" + strings.Repeat("a", 32) + "']",
}

func TestLegalMatchSpecs(t *testing.T) {
	m := New(Config{AllowChannels: []string{"bioconda", "https://mirror.example/bio/"}})
	for spec, want := range legal {
		got, err := m.Check("packages", []string{spec}, envmgr.OpInstall)
		if err != nil || got[0] != want {
			t.Errorf("%q: %q, %v", spec, got, err)
			continue
		}
		if again, err := m.Check("packages", got, envmgr.OpInstall); err != nil || again[0] != want {
			t.Errorf("%q became %q and that %q, %v", spec, got, again, err)
		}
	}
}

// The form that tools are given is one that they read, strictly.
//
//skerry:test needs=rattler
func TestRattlerReadsOurForm(t *testing.T) {
	envmgrtest.RequireRattler(t)
	const code = `import sys
sys.path.insert(0, sys.argv[1])
import rattler, os
for s in sys.argv[2:]:
    try:
        m = rattler.MatchSpec(s, strict=True)
        print(s, "=>", m.name.normalized if hasattr(m.name, "normalized") else m.name)
    except Exception as e:
        print("REFUSED", s, e)
sys.stdout.flush()
os._exit(0)`
	argv := []string{"-I", "-c", code, envmgrtest.RattlerDir}
	for _, normal := range legal {
		argv = append(argv, normal)
	}
	slices.Sort(argv[4:])
	out, err := exec.CommandContext(t.Context(), "/usr/bin/python3", argv...).CombinedOutput()
	if err != nil || strings.Contains(string(out), "REFUSED") || strings.Count(string(out), "\n") != len(legal) {
		t.Errorf("%v: %s", err, out)
	}
}

func FuzzMatchSpec(f *testing.F) {
	f.Add("conda-forge/noarch::numpy>=1,<2|3.* py*")
	f.Add("numpy[version='>=1.2',build=py311*]")
	f.Fuzz(func(t *testing.T, spec string) {
		if envmgr.CheckText("x", spec, envmgr.MaxSpec) != nil {
			return
		}
		m := New(Config{})
		got, err := m.Check("x", []string{spec}, envmgr.OpInstall)
		if err != nil {
			return
		}
		if strings.HasPrefix(got[0], "-") || strings.ContainsAny(got[0], "\n\r\x00@\\$`;\"") || strings.Contains(got[0], "/") && !strings.Contains(got[0], "conda-forge::") {
			t.Errorf("%q became %q", spec, got)
		}
		if again, err := m.Check("x", got, envmgr.OpInstall); err != nil || again[0] != got[0] {
			t.Errorf("%q became %q and that %q, %v", spec, got, again, err)
		}
	})
}
