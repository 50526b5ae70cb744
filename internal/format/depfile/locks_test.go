package depfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// In a fixture, HERE is the host's conda platform and CPU its machine.
var forHost = strings.NewReplacer("HERE", condaPlatform, "CPU", machine)

const uvLockText = `version = 1
requires-python = ">=3.9"
conflicts = [[{ package = "app", extra = "cpu" }, { package = "app", extra = "gpu" }]]
[manifest]
members = ["app", "lib", "tool"]
[[package]]
name = "app"
source = { editable = "." }
dependencies = [
    { name = "lib", extra = ["fast"] },
    { name = "color", marker = "sys_platform == 'win32'" },
    { name = "num", version = "1", source = { registry = "https://i.example/simple" }, marker = "python_full_version < '3.11'" },
    { name = "num", version = "2", source = { registry = "https://i.example/simple" }, marker = "python_full_version >= '3.11'" },
]
[package.optional-dependencies]
cpu = [{ name = "ml" }]
gpu = [{ name = "ml" }]
[package.dev-dependencies]
dev = [{ name = "test" }]
docs = [{ name = "site" }]
[[package]]
name = "lib"
source = { directory = "packages/lib" }
dependencies = [{ name = "app" }]
optional-dependencies = { fast = [{ name = "simd", marker = "platform_machine == 'CPU'" }], slow = [{ name = "color" }] }
[[package]]
name = "tool"
source = { virtual = "packages/tool" }
dependencies = [{ name = "color" }]
[[package]]
name = "color"
version = "1"
source = { registry = "https://i.example/simple" }
sdist = { url = "https://f.example/color-1.tar.gz", hash = "sha256:c1" }
[[package]]
name = "num"
version = "1"
source = { registry = "https://i.example/simple" }
dependencies = [{ name = "color", marker = "python_full_version == '3.10.*'" }]
wheels = [{ url = "https://f.example/num-1-py3-none-any.whl", hash = "sha256:a1" }]
[[package]]
name = "num"
version = "2"
source = { registry = "https://i.example/simple" }
wheels = [
    { url = "https://f.example/num-2-cp311-abi3-manylinux2014_CPU.whl", hash = "sha256:a2" },
    { url = "https://f.example/num-2-cp311-abi3-win_amd64.whl", hash = "sha256:b2" },
]
[[package]]
name = "simd"
version = "1"
source = { git = "https://g.example/simd?subdirectory=py&branch=main#abc" }
[[package]]
name = "test"
version = "1"
source = { url = "https://f.example/test.zip" }
sdist = { hash = "sha256:d1" }
[[package]]
name = "site"
version = "1"
source = { path = "wheels/site-1-py3-none-any.whl" }
wheels = [{ filename = "site-1-py3-none-any.whl", hash = "sha256:e1" }]
[[package]]
name = "ml"
version = "1+x"
source = { registry = "https://ml.example/x" }
dependencies = [{ name = "site", marker = "extra == 'extra-3-app-gpu'" }]
wheels = [{ url = "https://ml.example/x/ml-1%2Bx-py3-none-any.whl", hash = "sha256:f1" }]
`

const condaLockText = `version: 1
metadata: {platforms: [HERE, osx-64]}
package:
- {name: python, manager: conda, platform: HERE, url: "https://u:$PASS@c.example/t/x/c/HERE/python-3.11-0.conda", hash: {md5: m, sha256: s}, category: main}
- {name: python, manager: conda, platform: HERE, url: "https://c.example/c/HERE/python-3.11-0.conda", hash: {md5: m, sha256: s}, category: dev}
- {name: __glibc, manager: conda, platform: HERE, url: ""}
- {name: mac, manager: conda, platform: osx-64, url: "https://c.example/c/osx-64/mac-1-0.conda"}
- {name: lint, manager: conda, platform: HERE, url: "https://c.example/c/noarch/lint-1-0.tar.bz2", hash: {md5: m}, category: dev}
- {name: book, manager: conda, platform: HERE, url: "https://c.example/c/noarch/book-1-0.conda", hash: {md5: m}, category: docs}
- {name: six, version: 1.10, manager: pip, platform: HERE, url: "https://f.example/six-1.10-py3-none-any.whl", hash: {sha256: aa}, source: null}
- {name: x, version: 1, manager: pip, platform: HERE, url: "git+https://g.example/x@abc", hash: {sha256: abc}, source: {type: url, url: "https://g.example/x"}}
`

const pixiLockText = `version: 7
platforms:
- {name: cluster, subdir: HERE}
- {name: osx-64}
environments:
  default:
    packages:
      cluster:
      - conda: https://c.example/c/HERE/python-3.11-0.conda
      - pypi: https://f.example/six-1-py3-none-any.whl
      - pypi: direct+https://f.example/y.zip
      - pypi: ./
      osx-64:
      - conda: https://c.example/c/osx-64/python-3.11-0.conda
  mac:
    packages: {osx-64: []}
  built:
    packages:
      cluster:
      - conda: https://c.example/c/HERE/python-3.11-0.conda
      - conda_source: own[1234] @ .
packages:
- {conda: "https://c.example/c/HERE/python-3.11-0.conda", sha256: s}
- {pypi: "https://f.example/six-1-py3-none-any.whl", name: six, version: 1, sha256: aa}
- {pypi: "direct+https://f.example/y.zip", name: y, version: 2}
- {pypi: ./, name: own, sha256: bb}
`

const pixiText = `[project]
name = "lab"
channels = ["https://mirror.example/conda-forge", {channel = "bio", priority = 1}]
platforms = ["HERE", "win-64"]
[dependencies]
python = "3.11.*"
zlib = "1"
blas = {
  version = "*", build = "*mkl", channel = "bio",
}
[target.linux.dependencies]
zlib = ">=1.3"
[target.win-64.dependencies]
pywin32 = "*"
[pypi-dependencies]
own = { path = ".", editable = true }
six = { version = ">=1", extras = ["a"] }
[feature.r.dependencies]
r-base = "*"
[environments]
r = { features = ["r"], no-default-feature = true }
[activation.env]
MODE = "1"
`

const pixiProjectText = `[project]
name = "lab"
requires-python = ">= 3.10"
dependencies = ["six"]
optional-dependencies = { plot = ["draw"] }
[dependency-groups]
test = ["lab[plot]", { include-group = "lint" }]
lint = ["style"]
[tool.pixi.workspace]
channels = ["conda-forge"]
[tool.pixi.dependencies]
zlib = "*"
[tool.pixi.environments]
default = ["test"]
`

const pylockText = `lock-version = "1.0"
environments = ["sys_platform == 'linux' and python_version >= '3.10'", "sys_platform == 'win32'"]
extras = ["x"]
default-groups = ["dev"]
[[packages]]
name = "a"
marker = "'x' in extras or 'dev' in dependency_groups"
wheels = [{ path = "wheels/a-1-py3-none-any.whl", hashes = { sha512 = "aa" } }]
`

const explicitText = `@EXPLICIT
https://c.example/c/noarch/r-base-4-0.conda
# pip packages follow
# pip a-b @ https://f.example/a_b-1.0-py3-none-any.whl#sha256=aa
# pip c-d @ https://f.example/c-d-2.0.tar.gz#sha256=bb
# pip e @ git+https://g.example/e@abc
# pip f @ https://f.example/main.zip
`

const (
	uvBase = "pip python app|python >=3.9|pip color==1 ; python_full_version >= '3.10' and python_full_version < '3.11' --hash=sha256:c1|" +
		"pip num==1 ; python_full_version < '3.11' --hash=sha256:a1|pip num==2 ; python_full_version >= '3.11' --hash=sha256:a2|pip simd @ git+https://g.example/simd@abc#subdirectory=py"
	uvTest   = "|pip test @ https://f.example/test.zip --hash=sha256:d1"
	uvLocal  = "|local -e .|local ./packages/lib"
	uvSite   = "|local ./wheels/site-1-py3-none-any.whl --hash=sha256:e1"
	uvML     = "|pip ml==1+x --hash=sha256:f1"
	condaPip = "conda python|pip six==1.10 --no-deps --hash=sha256:aa|pip x @ git+https://g.example/x@abc --no-deps|pin python,3.11,0,,s"
	pixiPip  = "|pip six==1 --no-deps --hash=sha256:aa|pip y @ https://f.example/y.zip --no-deps"
)

// lockCase has a file, its neighbor as NAME=TEXT, and options. want is a summary, or "!" and a part of the error.
type lockCase struct{ text, neighbor, options, want string }

var lockCases = []lockCase{
	{uvLockText, "pyproject.toml=", "", uvBase + uvTest + uvLocal},
	{uvLockText, "", "", uvBase + uvTest + uvLocal + "|warning"},
	{uvLockText, "pyproject.toml=tool.uv.default-groups = ['docs']", "", uvBase + uvLocal + uvSite},
	{uvLockText, "pyproject.toml=tool.uv.default-groups = 'all'", "--no-install-local", uvBase + uvTest},
	{uvLockText, "", "--no-default-groups --group docs", uvBase + uvLocal + uvSite},
	{uvLockText, "", "--no-default-groups --extra=tpu", `!has no extra "`},
	{uvLockText, "", "--no-default-groups --extra=cpu", uvBase + uvML + uvLocal + "|warning"},
	{uvLockText, "", "--no-default-groups --extra gpu", uvBase + uvML + uvLocal + uvSite + "|warning"},
	{uvLockText, "", "--no-default-groups --all-packages", regexp.MustCompile(`color==1 ;[^-]*`).ReplaceAllString(uvBase, "color==1 ") + uvLocal},
	{uvLockText, "", "--extra gpu --extra cpu", "!conflict between: extra cpu, extra gpu"},
	{uvLockText, "", "--pixi-environment a", "!--pixi-environment does not apply"},
	{uvLockText, "pyproject.toml=[", "", "!d/pyproject.toml:1: "},
	{`supported-markers = ["sys_platform == 'darwin'"]` + "\n" + uvLockText, "", "", "!has no packages for this runner"},
	{strings.Replace(uvLockText, "color-1.tar.gz", "color-1-py3-none-win32.whl", 1), "", "--all-packages", "!d/f:30: color 1 has no file for this runner"},
	{strings.Replace(uvLockText, `name = "test" }`, `name = "num" }`, 1), "", "", `!d/f:6: the dependency "num" matches 2`},
	{strings.Replace(uvLockText, "version = 1\n", "version = 2\n", 1), "", "", "!version 2 of uv.lock"},
	{strings.ReplaceAll(uvLockText, "[package", "[distribution"), "", "", "!has [[distribution]] tables"},
	{`version = 1
requires-python = ">=3.9"
manifest = { overrides = [{ name = "a" }], dependency-groups = { dev = [{ name = "a" }] } }
package = [
  { name = "a", version = "1", source = { registry = "wheels" }, resolution-markers = ["sys_platform == 'linux'"], wheels = [{ path = "a-1-py3-none-any.whl" }] },
  { name = "a", version = "2", source = { registry = "wheels" }, resolution-markers = ["sys_platform != 'linux'"] },
]
[options]`, "", "", "pip python|python >=3.9|pip a==1|warning|--no-deps|links wheels"},

	{condaLockText, "", "", condaPip + "|pin lint,1,0,m,"},
	{condaLockText, "", "--no-default-groups --extra docs", condaPip + "|pin book,1,0,m,"},
	{condaLockText, "", "--extra gone", `!has no extra "gone"`},
	{strings.ReplaceAll(condaLockText, "HERE", "win-64"), "", "", "!has no packages for this runner, which is HERE; it is for: osx-64, win-64"},

	{pixiLockText, "pixi.toml=" + pixiText, "--pixi-environment default", "conda python lab" + pixiPip + "|local -e . --no-deps|pin python,3.11,0,,s|MODE=1"},
	{pixiLockText, "pixi.toml=environments.default.activation.env.A = '1'", "--pixi-environment default", "conda python" + pixiPip + "|local . --no-deps|pin python,3.11,0,,s|warning"},
	{pixiLockText, "", "", "conda python" + pixiPip + "|local . --no-deps|pin python,3.11,0,,s|warning|warning"},
	{pixiLockText, "", "--pixi-environment mac", "!d/f:16: has no packages for this runner, which is HERE; it is for: osx-64"},
	{pixiLockText, "", "--pixi-environment gone", `!has no environment "gone"`},
	{pixiLockText, "", "--pixi-environment built", "!d/f:21: \"own[1234] @ .\" is a conda package that pixi builds"},
	{pixiLockText, "pixi.toml=", "--pixi-environment built --no-install-local", "conda python|pin python,3.11,0,,s"},
	{strings.Replace(pixiLockText, "version: 7", "version: 8", 1), "", "", `!version "8" of pixi.lock`},
	{`version: 5
environments: {default: {packages: {HERE: [{conda: "https://c.example/c/noarch/r-base-4-0.conda"}]}}}
packages: [{kind: conda, url: "https://c.example/c/noarch/r-base-4-0.conda", md5: m}]`, "pixi.toml=", "", "conda r|pin r-base,4,0,m,"},

	{pixiText, "", "", "conda python lab|channel bio|channel conda-forge|conda bio::blas[version='*',build='*mkl']|conda python 3.11.*|conda zlib >=1.3|pip six[a] >=1|local -e .|warning|MODE=1"},
	{strings.Replace(pixiText, "[project]", "[workspace]", 1), "", "--pixi-environment r", "conda r lab-r|channel bio|channel conda-forge|conda r-base"},
	{strings.Replace(pixiText, `"HERE", `, "", 1), "", "", "!has no packages for this runner, which is HERE; it is for: win-64"},
	{strings.Replace(pixiText, `python = "3.11.*"`, `python = {git = "x"}`, 1), "", "", `!d/f:6: "python" has the unsupported field "git"`},
	{"[project]\nname = 'a'\nchannels = []", "", "", "!has no packages"},
	{strings.Replace(pixiText, "target.linux.", "target.cluster.", 1), "", "", `!the target "cluster" is not a conda platform`},
	{strings.Replace(pixiText, "target.linux.", `target."linux-*".`, 1), "", "", `!the target "linux-*" is not a conda platform`},
	{pixiProjectText, "", "--pixi-environment=default", "conda python lab|channel conda-forge|conda python >=3.10|conda zlib|pip six|pip draw|pip style"},
	{pixiProjectText + "[tool.pixi.dev]\nown.path = '.'", "", "--pixi-environment=default", `!"own" is in [dev]`},
	{pixiProjectText + "[tool.pixi.exclude-newer]\nzlib = '7d'", "", "--pixi-environment=default",
		"conda python lab|channel conda-forge|conda python >=3.10|conda zlib|pip six|pip draw|pip style|warning"},
	{"[workspace]\nchannels = []\ndependencies = {a = '1.*', b = {version = '2', build = 'x'}, c = '3'}\n[dependencies]\na.workspace = true\nb = {workspace = true, build = 'y'}", "", "",
		"conda python|conda a 1.*|conda b[version='2',build='y']"},
	{pixiProjectText, "", "", "pip python lab|python >= 3.10|pip six|warning|warning"},
	{"[project]\nname = 'lab'\n[tool.pixi.workspace]\nchannels = ['conda-forge']\n[tool.pixi.dependencies]\nzlib = '*'", "", "", "conda python lab|channel conda-forge|conda python|conda zlib"},

	{pylockText, "", "", "pip python|python >=3.10|pip a==1 ; os_name != 'posix' or os_name == 'posix' --hash=sha512:aa|links wheels"},
	{pylockText, "", "--extra x --no-default-groups", "pip python|python >=3.10|pip a==1 ; os_name == 'posix' or os_name != 'posix' --hash=sha512:aa|links wheels"},
	{strings.Replace(pylockText, "'linux'", "'darwin'", 1), "", "", "!d/f:2: has no packages for this runner"},

	{explicitText, "", "", "conda python|pip a-b==1.0 --no-deps --hash=sha256:aa|pip c-d==2.0 --no-deps --hash=sha256:bb|pip e @ git+https://g.example/e@abc --no-deps|" +
		"pip f @ https://f.example/main.zip --no-deps|pin r-base,4,0,,"},
	{"@EXPLICIT\n# pip a @ https://f.example/a-1.zip#sha256=aa&subdirectory=py", "", "", "conda python|pip a @ https://f.example/a-1.zip#subdirectory=py --no-deps --hash=sha256:aa"},
	{"lock-version = '1.0'\n[[packages]]\nname = 'a'\narchive = {url = 'https://f.example/a.zip', hashes = {md5 = 'aa'}}", "", "", "pip python|pip a @ https://f.example/a.zip|warning"},
	{"@EXPLICIT\n# pip a @ b c", "", "", "!d/f:2: is not a pip package"},
	{"six", "", "--extra a", "!--extra does not apply"},
	{"six", "", "--extra", "!--extra has no value"},

	// Other tools' files.
	{"[metadata]\nlock_version = '4.5'\n[[package]]\nname = 'a'", "", "", "!a lock of PDM"},
	{"[[source]]\nname = 'a'\n[packages]\nsix = '*'", "", "", "!is a Pipfile"},
	{`{"_meta": {}, "default": {}}`, "", "", "!a lock of Pipenv"},
	{"[package]\nname = 'a'\n[dependencies]\nb = '1'", "", "", "!has no [project]"},
	{"version = 4\n[[package]]\nname = 'a'", "", "", "!has no [project]"},
	{"[project]\nname = 'a'\n[dependencies]\nb = '1'", "", "", `!"dependencies" is not a table of pyproject.toml`},
	{"galaxy_info: {}\ndependencies: []", "", "", `!"galaxy_info" is not a section`},
	{"[project]\nname = 'a'\n[project.optional-dependencies]\nb = ['c']", "", "", "pip python a|warning"},
}

func parseBeside(text, neighbor, options string) (*File, error) {
	name, content, _ := strings.Cut(neighbor, "=")
	files := map[string]string{"d/f": text, "d/" + name: forHost.Replace(content)}
	choice, _, err := TakeChoice(strings.Fields(options))
	if err != nil {
		return nil, err
	}
	return Request{Choice: choice, Exists: func(name string) bool { _, ok := files[name]; return ok }}.Parse(context.Background(), "d/f", func(name string) ([]byte, error) {
		if text, ok := files[name]; ok {
			return []byte(text), nil
		}
		return nil, fs.ErrNotExist
	})
}

var positions = regexp.MustCompile(`\n(warning).*|\n\S+ `)

func lockSummary(f *File) string {
	parts := append([]string{positions.ReplaceAllString(summary(f), "|$1")}, f.Options...)
	for _, link := range f.FindLinks {
		parts = append(parts, "links "+link.Text)
	}
	for _, name := range keys(f.Variables) {
		parts = append(parts, name+"="+f.Variables[name])
	}
	return strings.Join(parts, "|")
}

func TestLocksAndManifests(t *testing.T) {
	for i, c := range slices.Concat(lockCases, poetryCases) {
		text := forHost.Replace(c.text)
		wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(text, "\n", " \r\n"))
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range []string{text, wide} {
			f, err := parseBeside(text, c.neighbor, c.options)
			e, _ := errors.AsType[*Error](err)
			switch part, refused := strings.CutPrefix(forHost.Replace(c.want), "!"); {
			case refused && (e == nil || e.Remedy == "" || !strings.Contains(e.Error(), part)), !refused && err != nil:
				t.Errorf("%d %s: %v, want %s", i, c.options, err, c.want)
			case !refused && lockSummary(f) != c.want:
				t.Errorf("%d %s:\n got %s\nwant %s", i, c.options, lockSummary(f), c.want)
			}
		}
	}
}

func TestLockLosesItsLogin(t *testing.T) {
	f, err := parseBeside(forHost.Replace(condaLockText), "", "")
	if want := forHost.Replace("https://c.example/c/HERE/python-3.11-0.conda"); err != nil || f.Pinned[0].URL != want {
		t.Error(f, err)
	}
}

func TestSignedURLsAreNotRecorded(t *testing.T) {
	f, err := parseText("f", "lock-version = '1.0'\n[[packages]]\nname = 'a'\nversion = '1+x'\nindex = 'HTTPS://u:secret@i.example/?key=secret'\n"+
		"wheels = [{url = 'https://f.example/a-1-py3-none-any.whl?sig=secret', hashes = {sha256 = 'aa'}}]")
	if err != nil {
		t.Fatal(err)
	}
	if text := fmt.Sprint(*f); f.URLs["aa"] != "https://f.example/a-1-py3-none-any.whl" || strings.Contains(text, "secret") {
		t.Error(text)
	}
}

func TestVariablesAreExpandedOnlyForPip(t *testing.T) {
	for _, c := range []struct {
		name, text string
		want       bool
	}{
		{"uv.lock", uvLockText, false}, {"poetry.lock", poetryLockText, false}, {"-", pylockText, false}, {"pixi.lock", pixiLockText, false}, {"conda-lock.yml", condaLockText, false},
		{"renv.lock", "{}", false}, {"requirements.lock", "six==1", true}, {"environment.yml", "dependencies:\n  [six]", true},
	} {
		if Expands(c.name, c.text) != c.want {
			t.Errorf("%s: want %v", c.name, c.want)
		}
	}
}

func TestI10LongRequirementIsNotRepeatedForEachGroup(t *testing.T) {
	var doc pixiProject
	doc.Groups = map[string][]any{"long": {strings.Repeat("a", 100_000)}}
	for i := range 200 {
		doc.Groups[fmt.Sprint("g", i)] = []any{map[string]any{"include-group": "long"}}
	}
	size := 0
	for _, f := range doc.manifest().Feature {
		size += len(strings.Join(f.requirements, ""))
	}
	if size > MaxBytes {
		t.Errorf("expanded to %d bytes", size)
	}
}

func TestI10LongSpecIsNotInheritedByEachFeature(t *testing.T) {
	text, names := "[workspace]\nchannels = []\ndependencies.a = '"+strings.Repeat("1", 1<<20)+"'\n", ""
	for i := range 100 {
		text, names = text+fmt.Sprintf("[feature.f%d]\ndependencies.a.workspace = true\n", i), names+fmt.Sprintf("'f%d',", i)
	}
	if _, err := parseBeside(text+"[environments]\ndefault = ["+names+"]", "", ""); err == nil || !strings.Contains(err.Error(), "limit") {
		t.Errorf("error %.200v", err)
	}
}

func TestManifestNamesItsLock(t *testing.T) {
	for text, locks := range map[string]string{
		"[project]\ndependencies = ['a']":     "uv.lock pixi.lock poetry.lock pdm.lock pylock.toml conda-lock.yml Pipfile.lock",
		"[tool.poetry.dependencies]\na = '1'": "poetry.lock",
		pixiProjectText:                       "pixi.lock",
		pixiText:                              "pixi.lock",
		"dependencies: [a]":                   "conda-lock.yml",
	} {
		for lock := range strings.FieldsSeq(locks) {
			f, err := parseBeside(forHost.Replace(text), lock+"=", "")
			if err != nil || !strings.Contains(strings.Join(f.Warnings, "\n"), "the versions in d/"+lock+" are not used") {
				t.Errorf("%s: %v %v", lock, f, err)
			}
		}
	}
}

func TestMarkersBecomeRangesOfPython(t *testing.T) {
	for marker, want := range map[string]string{
		"python_version == '3.9'":                          ">=3.9,<3.10",
		"python_version > '3.9'":                           ">=3.10",
		"python_full_version > '3.9'":                      ">=3.9.1",
		"python_full_version <= '3.11.2'":                  "<3.11.3",
		"'3.9' < python_version":                           ">=3.10",
		"python_version ~= '3.9'":                          ">=3.9,<4.0",
		"python_full_version ~= '3.9.2'":                   ">=3.9.2,<3.10",
		"python_full_version >= '3.14.0rc1'":               ">=3.14",
		"python_full_version != '3.10.*'":                  "!=3.10.*",
		"python_version in '3.8 3.11'":                     ">=3.8,<3.12,!=3.9.*,!=3.10.*",
		"os_name == 'nt' and extra == 'a' or extra != 'b'": "",
		"os_name == 'nt' and (extra == 'a' or extra != 'b') or 'inu' in sys_platform and python_version < '3.9'": "<3.9",
	} {
		p := &File{}
		if err := (&lockWriter{file: p, budget: &budget{}}).requireSupport("f", []string{marker}); err != nil || p.RequiresPython.Text != want {
			t.Errorf("%s: %q %v", marker, p.RequiresPython.Text, err)
		}
	}
	for _, marker := range []string{"os_name", "os_name == posix", "what == 'a'", "(os_name == 'a'", "os_name == 'a' and", "python_version < 'x'", strings.Repeat("(", 1e6)} {
		if _, err := newMarkers(&budget{}).parse("f", marker); err == nil {
			t.Errorf("%.40s is accepted", marker)
		}
	}
}

func TestI10LocksAreLimited(t *testing.T) {
	for _, text := range []string{
		"version: 1\npackage: [" + strings.Repeat("a,", 300_000) + "]",
		"version: 1\na: &a [" + strings.Repeat("a,", 2000) + "]\npackage: [" + strings.Repeat("*a,", 2000) + "]",
		"lock-version = '1.0'\nenvironments = [" + numbered(`"python_version == '3.%d'",`, 200) + "]",
		"version = 1\nrequires-python = '>=3'\nmanifest.requirements = [" + strings.Repeat("{name = 'a'},", 2000) + "]\n[[package]]\nname = 'a'\nresolution-markers = [" +
			strings.Repeat(`"os_name == 'nt'",`, 2000) + "]",
		"version = 1\nrequires-python = '>=3'\n[[package]]\nsource.virtual = '.'\nname = '" + strings.Repeat("a", maxName+1) + "'",
		"version = 1\nrequires-python = '>=3'\nmanifest.requirements = [{name = 'a', extras = [" + strings.Repeat("'xxxxxxx',", 2000) + "]}]\n" +
			strings.Repeat("[[package]]\nname = 'a'\nsource.virtual = 'a'\n", 600),
		forHost.Replace("version: 6\nenvironments: {default: {packages: {HERE: []}, indexes: [" + strings.Repeat("a", maxIndexURL+1) + "]}}"),
		"@EXPLICIT\n" + strings.Repeat("# pip a==1\n", maxLines+1),
	} {
		if _, err := parseText("f", text); err == nil || !strings.Contains(err.Error(), "over the limit") {
			t.Errorf("%.40q: %v", text, err)
		}
	}
}

func FuzzLocks(f *testing.F) {
	for _, c := range lockCases {
		f.Add(forHost.Replace(c.text), c.neighbor, c.options)
	}
	f.Fuzz(checkLockError)
}

func checkLockError(t *testing.T, text, neighbor, options string) {
	var e *Error
	if _, err := parseBeside(text, neighbor, options); err != nil && (!errors.As(err, &e) || e.At == "" || e.Remedy == "") {
		t.Errorf("no position or remedy: %v", err)
	}
}
