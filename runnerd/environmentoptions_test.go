package runnerd

import (
	"crypto/sha512"
	"fmt"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/envmgr"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// createFrom creates an environment of ada's through the API, and makes it the trial's.
func (p *pipTrial) createFrom(m *skerryv1.CreateEnvironmentRequest) (envmgr.Revision, error) {
	p.t.Helper()
	server := httptest.NewServer(p.handler)
	defer server.Close()
	p.commands++
	m.Name, m.Language, m.Manager, m.IndexUrl = fmt.Sprint("e", p.commands), "python", p.manager, p.index.url
	req := connect.NewRequest(m)
	req.Header().Set(skerryv1.HeaderAgent, "ada")
	req.Header().Set(skerryv1.HeaderWorkspace, p.agents["ada"])
	req.Header().Set(skerryv1.HeaderEpoch, "1")
	res, err := skerryv1connect.NewEnvironmentServiceClient(server.Client(), server.URL).CreateEnvironment(p.t.Context(), req)
	if err != nil {
		return envmgr.Revision{}, err
	}
	r := p.await(envmgr.Revision{ID: res.Msg.Revision.GetId()})
	p.env, err = p.environment.Service.Get(p.t.Context(), ada, r.Environment)
	return r, err
}

func (p *pipTrial) fromFile(name string) envmgr.Revision {
	p.t.Helper()
	r, err := p.createFrom(&skerryv1.CreateEnvironmentRequest{File: name})
	if err != nil {
		p.t.Fatal(err)
	}
	return r
}

// rebuilt builds the revision's lock as another agent.
func (p *pipTrial) rebuilt(r envmgr.Revision) envmgr.Revision {
	p.t.Helper()
	text, _, err := envmgr.Export(p.env, r, envmgr.FormatLock)
	if err != nil {
		p.t.Fatal(err)
	}
	lock, err := envmgr.ParseLock(text)
	if err != nil {
		p.t.Fatal(err)
	}
	own := p.env
	defer func() { p.env = own }()
	p.commands++
	return p.has(p.begin(envmgr.Caller{Agent: fmt.Sprint("bea", p.commands)}, envmgr.CreateRequest{Lock: lock}), names(r))
}

// ownBackend builds a wheel whose module prints the build's settings. It runs code first.
func ownBackend(name, version, code string) (string, []byte) {
	return sdist(name, version, code+fmt.Sprintf(`
import zipfile
def build_wheel(directory, config_settings=None, metadata_directory=None):
    file, info = "%[1]s-%[2]s-py3-none-any.whl", "%[1]s-%[2]s.dist-info/"
    with zipfile.ZipFile(directory + "/" + file, "w") as z:
        z.writestr("%[1]s.py", "print(%%r)" %% (config_settings or {}).get("mode", "built"))
        z.writestr(info + "METADATA", "Metadata-Version: 2.1\nName: %[1]s\nVersion: %[2]s\n")
        z.writestr(info + "WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        z.writestr(info + "RECORD", "%[1]s.py,,\n" + "".join(info + n + ",,\n" for n in ("METADATA", "WHEEL", "RECORD")))
    return file
`, name, version))
}

// newLinksTrial also allows a second server, which is not the trial's index.
func newLinksTrial(t *testing.T, manager string) (p *pipTrial, other *index, files string) {
	other = newIndex(t)
	files = strings.TrimSuffix(other.url, "simple") + "files"
	p = newPipTrialWith(t, manager, func(c *Config) {
		c.Environments.AllowIndexes = append(c.Environments.AllowIndexes, files)
		c.Environments.ArchiveCache = 0 // a lock must name where its files are
	})
	return p, other, files
}

// The long form of this test also gives each file to the host's pip, and expects the same packages.
//
//skerry:test norace needs=packages,uv
func TestPipRequirementsFileOptions(t *testing.T) {
	withPipAndUV(t, func(t *testing.T, manager string) {
		p, other, files := newLinksTrial(t, manager)
		p.index.add(wheel("early", "1.0", ""))
		p.index.add(wheel("early", "2.0rc1", ""))
		p.index.add(wheel("both", "1.0", ""))
		p.index.add(ownBackend("both", "2.0", ""))
		p.index.add(wheel("forms", "1.0", "print('wheel')"))
		p.index.add(ownBackend("forms", "1.0", ""))
		other.add(wheel("far", "1.0", "", "idna"))
		other.add(ownBackend("src", "1.0", ""))
		other.add("links.html", []byte(`<!DOCTYPE html><html><a href="far-1.0-py3-none-any.whl">far</a></html>`))
		near, content := wheel("near", "1.0", "", "idna")
		setup := "mkdir -p wheels sub; cd wheels; " + scriptWriting(near, content)
		empty := p.begin(ada, envmgr.CreateRequest{})
		p.prints(empty, setup, "")
		for _, c := range []struct {
			file, want, run, output string
			// notPip is set for what the host's pip 23.0 does not accept in a file.
			notPip, locks bool
		}{
			{file: "--pre\n--prefer-binary\nearly\nboth", want: "both=1.0 early=2.0rc1"},
			{file: "--all-releases early\nearly", want: "early=2.0rc1", notPip: true},
			{file: "--only-binary :all:\n--no-binary forms\nboth\nforms\nearly", want: "both=1.0 early=1.0 forms=1.0", run: "forms", output: "built"},
			{file: "--no-deps\npython-dateutil", want: "python-dateutil=2.9.0.post0", notPip: true, locks: true},
			{file: "-f ../wheels\n--find-links gone\nnear", want: "idna=3.10 near=1.0"},
			{file: "--find-links " + files + "/links.html\nfar", want: "far=1.0 idna=3.10", locks: true},
			{file: files + "/far-1.0-py3-none-any.whl#sha256=" + other.digest("far-1.0-py3-none-any.whl") + "\n" + files + "/src-1.0.tar.gz", want: "far=1.0 idna=3.10 src=1.0", locks: true},
			{file: "both --config-settings 'mode=a b'", want: "both=2.0", run: "both", output: "a b", notPip: true, locks: true},
			{file: fmt.Sprintf("./wheels/%s --hash=sha512:%x\nidna==3.10 --hash=sha512:%x", near, sha512.Sum512(content), sha512.Sum512(p.index.files["idna-3.10-py3-none-any.whl"])), want: "idna=3.10 near=1.0"},
			{file: "./wheels/" + near + " ; os_name == 'nt'\n./wheels/near-1.0-cp311-none-win32.whl ; os_name == 'nt'\nearly --pre", want: "early=1.0"},
		} {
			t.Log(c.file)
			write := scriptWriting("sub/requirements.txt", []byte(c.file))
			p.prints(empty, write, "")
			r := p.has(p.fromFile("sub/requirements.txt"), c.want)
			if c.locks {
				r = p.rebuilt(r)
			}
			if c.run != "" {
				p.prints(r, "python -m "+c.run, c.output)
			}
			if suitetest.Long() && manager == "pip" && !c.notPip {
				if got := hostPipInstalls(t, setup+"cd ..;"+write, p.index.url); got != c.want {
					t.Errorf("pip installs %q", got)
				}
			}
		}
		p.prints(empty, "printf -- '--no-index\\n-f wheels\\nnear' >r.txt", "")
		p.fails(p.fromFile("r.txt"), "idna")
		r, err := p.createFrom(&skerryv1.CreateEnvironmentRequest{File: "r", FileContents: map[string]string{"r": "-f ./gone\nnear"}})
		if err != nil {
			t.Fatal(err)
		}
		p.advises(r, "skerry file put -r DIRECTORY/. gone")
		for text, want := range map[string]string{"./wheels/" + near + " --hash=sha256:" + strings.Repeat("0", 64): "hash mismatch", "-f /etc\nsix": "environments.find_links", "-f " + files + "2\nsix": "not below a source"} {
			if _, err := p.createFrom(&skerryv1.CreateEnvironmentRequest{File: "r", FileContents: map[string]string{"r": text}}); err == nil || !strings.Contains(err.Error(), "r:1") || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: %v", text, err)
			}
		}
	})
}

func hostPipInstalls(t *testing.T, setup, index string) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", setup+"/usr/bin/python3 -m pip --isolated install -q --no-cache-dir --target out -i "+index+" -r sub/requirements.txt")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	found, _ := filepath.Glob(dir + "/out/*.dist-info")
	for i, info := range found {
		found[i] = strings.NewReplacer("-", "=", "_", "-").Replace(strings.TrimSuffix(filepath.Base(info), ".dist-info"))
	}
	return strings.Join(found, " ")
}

//skerry:test needs=packages,uv
func TestPipOptionsOutliveTheirChange(t *testing.T) {
	withPipAndUV(t, func(t *testing.T, manager string) {
		p := newPipTrial(t, manager)
		p.index.add(wheel("early", "1.0", ""))
		p.index.add(wheel("early", "2.0rc1", ""))
		p.index.add(wheel("picky", "1.0", "import six", "six<1.17"))
		near, content := wheel("near", "1.0", "")
		p.prints(p.begin(ada, envmgr.CreateRequest{}), "mkdir w; cd w; "+scriptWriting(near, content), "")
		p.has(p.installPaths("--pre", "--no-deps", "--find-links", "w", "early", "picky", "near"), "early=2.0rc1 near=1.0 picky=1.0")
		r := p.has(p.install("idna"), "early=2.0rc1 idna=3.10 near=1.0 picky=1.0")
		p.prints(r, "grep -c ^Requires-Dist /opt/env/lib/*/site-packages/picky*/METADATA", "1")
		p.has(p.install("picky"), "early=2.0rc1 idna=3.10 near=1.0 picky=1.0 six=1.16.0")
	})
}

//skerry:test norace needs=packages,uv
func TestPipBuildWithoutIsolation(t *testing.T) {
	withPipAndUV(t, func(t *testing.T, manager string) {
		p := newPipTrial(t, manager)
		p.index.add(ownBackend("plugin", "1.0", "import idna"))
		r := p.begin(ada, envmgr.CreateRequest{})
		p.prints(r, `echo 'print(1)' >ext.py; echo 'import idna, setuptools; setuptools.setup(name="ext", version=idna.__version__, py_modules=["ext"])' >setup.py`, "")
		if r = p.installPaths("."); r.Failure == nil || !strings.Contains(r.Failure.Detail, "idna") || !strings.Contains(r.Failure.Remedy, "--no-build-isolation") {
			t.Errorf("%s with %+v", r.State, r.Failure)
		}
		p.has(p.installPaths("idna", "--no-build-isolation", "."), "ext=3.10 idna=3.10 setuptools=79.0.1")
		p.ready(p.change(p.env.ID, envmgr.OpUninstall, "ext"))
		p.rebuilt(p.has(p.installPaths("plugin", "--no-build-isolation"), "idna=3.10 plugin=1.0 setuptools=79.0.1"))
	})
}

func (p *pipTrial) advises(r envmgr.Revision, want string) {
	p.t.Helper()
	if r.Failure == nil || !strings.Contains(r.Failure.Remedy, want) {
		p.t.Errorf("%s with %+v, want a remedy with %q", r.State, r.Failure, want)
	}
}

//skerry:test needs=packages,uv
func TestPipRemediesForAVersionFromGit(t *testing.T) {
	if suitetest.Long() {
		withPipAndUV(t, remediesForAVersionFromGit)
		return
	}
	t.Parallel()
	remediesForAVersionFromGit(t, "uv")
}

// The long form also follows the last remedy, and builds the export of the result.
func remediesForAVersionFromGit(t *testing.T, manager string) {
	p := newPipTrial(t, manager)
	first := p.begin(ada, envmgr.CreateRequest{})
	p.prints(first, `mkdir demo; echo 'from . import _version' >demo/__init__.py; cat >pyproject.toml <<END
build-system.requires = ["setuptools", "setuptools-scm>=8", "other; os_name == 'nt'"]
project = {name = "demo", dynamic = ["version"]}
tool.setuptools_scm.version_file = "demo/_version.py"
END`, "")
	p.advises(p.installPaths("--no-build-isolation", "-e ."), "install 'setuptools-scm>=8' and")
	if suitetest.Long() {
		p.advises(p.installPaths("--no-build-isolation", "."), "install 'setuptools-scm>=8' and")
		p.advises(p.installPaths("-e ."), "--include-sensitive")
	}
	p.ready(p.install("setuptools-scm>=8"))
	p.advises(p.installPaths("--no-build-isolation", "-e ."), "--include-sensitive")
	if !suitetest.Long() {
		return
	}
	p.prints(first, "git init -q; git add -A; git -c user.name=a -c user.email=a@example.org commit -qm first; git tag v4", "")
	r := p.ready(p.installPaths("--no-build-isolation", "-e ."))
	text, _, err := envmgr.Export(p.env, r, envmgr.FormatRequirements)
	if err != nil {
		t.Fatal(err)
	}
	p.prints(first, scriptWriting("r.txt", text), "")
	p.prints(p.has(p.fromFile("r.txt"), names(r)), "cat /opt/env/lib/*/site-packages/demo-4*/skerry-options", "--no-build-isolation")
}

const generatingProject = `mkdir -p src/demo; cat >pyproject.toml <<END
[build-system]
requires = ["setuptools", "setuptools-scm"]
[project]
name = "demo"
dynamic = ["version"]
[tool.setuptools_scm]
version_file = "src/demo/_version.py"
END
cat >setup.py <<END
from setuptools import Extension, setup
open("src/demo/table.txt", "w").write("data")
open("src/demo/stamp.py", "w").write("STAMP = 'new'")
setup(ext_modules=[Extension("demo.fast", ["fast.c"])])
END
cat >fast.c <<END
#include <Python.h>
static struct PyModuleDef module = {PyModuleDef_HEAD_INIT, "fast"};
PyMODINIT_FUNC PyInit_fast(void) { return PyModule_Create(&module); }
END
cat >src/demo/__init__.py <<END
import os
from . import _version, fast, stamp
print(_version.version, fast.__name__, stamp.STAMP, open(os.path.dirname(__file__) + "/table.txt").read())
END
echo "STAMP = 'old'" >src/demo/stamp.py; printf 'stamp.py\ntable.txt\n' >.gitignore; mkdir data; truncate -s 33M data/big
git init -q; git add -A; git -c user.name=a -c user.email=a@example.org commit -qm first; git tag v1.2; truncate -s 33M .git/large
`

//skerry:test norace needs=packages,python-dev,uv
func TestPipEditableBuildOutput(t *testing.T) {
	withPipAndUV(t, func(t *testing.T, manager string) {
		p := newPipTrial(t, manager)
		p.prints(p.begin(ada, envmgr.CreateRequest{}), generatingProject, "")
		first := p.has(p.installPaths("-e ."), "demo=1.2")
		p.prints(first, "echo 'print(7)' >>src/demo/__init__.py; python -c 'import demo'; git -c user.name=a -c user.email=a@example.org commit -qam next; git tag v1.3", "1.2 demo.fast new data 7")
		p.prints(p.has(p.installPaths("-e ."), "demo=1.3"), "python -c 'import demo'", "1.3 demo.fast new data 7")
		gone := p.has(p.change(p.env.ID, envmgr.OpUninstall, "demo"), "")
		p.prints(gone, "find /opt/env -path '*demo*' -type f ! -name '*.pyc'", "")
		if _, err := p.environment.Service.Rollback(t.Context(), ada, p.env.ID, first.ID); err != nil {
			t.Fatal(err)
		}
		p.prints(first, `echo "STAMP = 'edited'" >src/demo/stamp.py; python -c 'import demo'`, "1.2 demo.fast edited data 7")
	})
}

//skerry:test needs=packages,uv
func TestPipProjectInASubdirectoryOfItsRepository(t *testing.T) {
	t.Parallel()
	p := newPipTrial(t, "uv")
	p.prints(p.begin(ada, envmgr.CreateRequest{}), `mkdir -p repo/py; cd repo; touch README py/demo.py; cat >py/pyproject.toml <<END
build-system.requires = ["setuptools", "setuptools-scm"]
project = {name = "demo", dynamic = ["version"]}
tool.setuptools_scm.root = ".."
END
git init -q; git add -A; git -c user.name=a -c user.email=a@example.org commit -qm first; git tag v4`, "")
	p.has(p.installPaths("-e repo/py"), "demo=4")
}

//skerry:test norace needs=packages,uv
func TestPipDependenciesFromTheBackend(t *testing.T) {
	withPipAndUV(t, func(t *testing.T, manager string) {
		p := newPipTrial(t, manager)
		const poetry = "[tool.poetry]\npackage-mode = false\nreadme = 'README.md'\n[tool.poetry.dependencies]\npython = '^3.6'\nsix = '~1.16'\n" +
			"absent = {version = '*', optional = true}\nwindows = {version = '*', platform = 'win32'}\n[tool.poetry.extras]\nmore = ['absent']\n"
		p.prints(p.begin(ada, envmgr.CreateRequest{}), `mkdir app; cd app; printf '[project]\nname="app"\nversion="1"\ndynamic=["dependencies"]\n' >pyproject.toml
			echo 'import setuptools; setuptools.setup(install_requires=["id" + "na"])' >setup.py`, "")
		p.rebuilt(p.has(p.fromFile("app/pyproject.toml"), "idna=3.10"))
		r, err := p.createFrom(&skerryv1.CreateEnvironmentRequest{File: "pyproject.toml", FileContents: map[string]string{"pyproject.toml": poetry}})
		if err != nil {
			t.Fatal(err)
		}
		if p.has(r, "six=1.16.0"); !r.Packages[0].Requested {
			t.Error("six is not requested")
		}
	})
}

//skerry:test norace needs=packages,uv
func TestPipUninstallKeepsSharedModules(t *testing.T) {
	withPipAndUV(t, func(t *testing.T, manager string) {
		p := newPipTrial(t, manager)
		p.index.add(wheelWith("headless", "1.0", map[string]string{"cv.py": "print('headless')"}))
		full, content := wheelWith("full", "1.0", map[string]string{"cv.py": "print('full')"})
		p.prints(p.begin(ada, envmgr.CreateRequest{}), scriptWriting(full, content), "")
		p.ready(p.installPaths(full))
		both := p.ready(p.install("headless"))
		for removed, left := range map[string]string{"headless": "full", "full": "headless"} {
			if _, err := p.environment.Service.Rollback(t.Context(), ada, p.env.ID, both.ID); err != nil {
				t.Fatal(err)
			}
			p.prints(p.has(p.change(p.env.ID, envmgr.OpUninstall, removed), left+"=1.0"), "python -c 'import cv'; find /opt/env -path '*overlaps/*' -name cv.py -path '*"+removed+"*'", left)
		}
		if _, err := p.createFrom(&skerryv1.CreateEnvironmentRequest{Packages: []string{full, "headless"}}); err != nil {
			t.Fatal(err)
		}
		p.prints(p.ready(p.change(p.env.ID, envmgr.OpUninstall, "headless")), "python -c 'import cv'", "full")
	})
}
