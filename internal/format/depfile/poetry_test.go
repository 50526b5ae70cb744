package depfile

import (
	"strings"
	"testing"
)

const poetryLockText = `[[package]]
name = "Num"
version = "1"
groups = ["main"]
markers = "python_version < \"3.11\""
files = [{file = "num-1-py3-none-any.whl", hash = "sha256:a1"}, {file = "num-1-cp39-abi3-win_amd64.whl", hash = "sha256:b1"}]
[[package]]
name = "num"
version = "2+cpu"
groups = ["main"]
markers = "python_version >= \"3.11\""
files = [{file = "num-2+cpu.tar.gz", hash = "sha256:a2"}]
source = {type = "legacy", url = "https://i.example/simple", reference = "cpu"}
[[package]]
name = "color"
version = "1"
groups = ["main", "test", "docs"]
markers = {main = "extra == \"all-colors\"", test = "sys_platform == \"win32\""}
files = [{file = "color-1.zip", hash = "sha256:c1"}]
[[package]]
name = "check"
version = "1"
groups = ["test"]
files = []
source = {type = "git", url = "https://g.example/check", reference = "main", resolved_reference = "abc", subdirectory = "py"}
[[package]]
name = "web"
version = "1"
groups = ["docs"]
files = [{file = "web.zip", hash = "sha256:d1"}]
source = {type = "url", url = "https://f.example/web.zip"}
[[package]]
name = "lib"
version = "1"
groups = ["main"]
develop = true
source = {type = "directory", url = "lib"}
[[package]]
name = "site"
version = "1"
groups = ["docs"]
files = [{file = "site-1-py3-none-any.whl", hash = "sha256:e1"}]
source = {type = "file", url = "wheels/site-1-py3-none-any.whl"}
[extras]
all-colors = ["color"]
[metadata]
lock-version = "2.1"
python-versions = "^3.9"
content-hash = "x"
`

const oldPoetryLockText = `[[package]]
name = "web"
version = "1"
[package.dependencies]
app = "*"
Num = ">=1"
color = {version = "*", markers = "platform_system == \"Windows\""}
socks = {version = "*", optional = true, markers = "extra == \"proxy\""}
[package.extras]
proxy = ["Socks (>=1)"]
[[package]]
name = "num"
version = "1.9"
python-versions = ">=3.6"
[package.dependencies]
color = "*"
[[package]]
name = "num"
version = "1.10"
python-versions = ">=3.10"
[[package]]
name = "color"
version = "1"
[[package]]
name = "socks"
version = "1"
[extras]
more = ["color"]
[metadata]
lock-version = "1.1"
python-versions = "~3.9 || ^3.10"
content-hash = "x"
[metadata.files]
web = [{file = "web-1.zip", hash = "sha256:d1"}]
num = [{file = "num-1.9.zip", hash = "sha256:a9"}, {file = "num-1.10.zip", hash = "sha256:a10"}]
color = [{file = "color-1.zip", hash = "sha256:c1"}]
socks = [{file = "socks-1.zip", hash = "sha256:e1"}]
`

const (
	poetryManifest = "pyproject.toml=project.name = 'app'\ntool.poetry.group.docs.optional = true\n"
	poetryBase     = "|python >=3.9,<4.0|pip Num==1 ; python_full_version < '3.11' --hash=sha256:a1|pip num==2+cpu ; python_full_version >= '3.11' --hash=sha256:a2"
	poetryColor    = "|pip color==1 --hash=sha256:c1"
	poetryCheck    = "|pip check @ git+https://g.example/check@abc#subdirectory=py"
	poetryWeb      = "|pip web @ https://f.example/web.zip --hash=sha256:d1"

	oldManifest = "pyproject.toml=[tool.poetry]\nname = 'app'\npackage-mode = false\n[tool.poetry.dependencies]\npython = '^3.9'\n"
	oldBase     = "pip python app|python >=3.9,<4.0"
	oldWeb      = "|pip web==1 --hash=sha256:d1"
	below310    = " ; python_full_version >= '3.9' and python_full_version < '3.10'"
	oldNums     = "|pip num==1.9" + below310 + " --hash=sha256:a9|pip num==1.10 ; python_full_version >= '3.10' and python_full_version < '4.0' --hash=sha256:a10"
	oldColor    = "|pip color==1" + below310 + " --hash=sha256:c1"
)

var poetryCases = []lockCase{
	{poetryLockText, poetryManifest, "", "pip python app" + poetryBase + poetryCheck + "|local -e ./lib|local -e .|warning|--no-deps"},
	{poetryLockText, poetryManifest + "tool.poetry.package-mode = false", "--no-default-groups", "pip python app" + poetryBase + "|local -e ./lib|warning|--no-deps"},
	{poetryLockText, poetryManifest, "--no-default-groups --extra All_Colors --no-install-local", "pip python app" + poetryBase + poetryColor + "|warning|--no-deps"},
	{poetryLockText, poetryManifest, "--no-default-groups --group docs", "pip python app" + poetryBase + poetryColor + poetryWeb + "|local -e ./lib" + uvSite + "|local -e .|warning|--no-deps"},
	{poetryLockText, "", "--no-install-local", "pip python" + poetryBase + poetryColor + poetryCheck + poetryWeb + "|warning|warning|--no-deps"},
	{poetryLockText, "", "--group gone", `!has no group "gone"`},
	{poetryLockText, "", "--extra gone", `!has no extra "gone"`},
	{poetryLockText, "", "--all-packages", "!--all-packages does not apply"},
	{strings.Replace(poetryLockText, `"2.1"`, `"3.0"`, 1), "", "", `!version "3.0" of poetry.lock`},
	{strings.Replace(poetryLockText, `"^3.9"`, `"new"`, 1), "", "", `!d/f:48: "new" is not a range`},
	{strings.Replace(poetryLockText, `"git"`, `"hg"`, 1), "", "", `!d/f:20: "check" has the unknown kind of source "hg"`},
	{strings.Replace(poetryLockText, `groups = ["test"]`, "", 1), "", "", `!d/f:20: "check" has no groups`},

	{oldPoetryLockText, oldManifest + "web = '^1'", "", oldBase + oldWeb + oldNums + oldColor + "|--no-deps"},
	{oldPoetryLockText, oldManifest + "web = {version = '^1', extras = ['Proxy']}", "", oldBase + oldWeb + oldNums + oldColor + "|pip socks==1 --hash=sha256:e1|--no-deps"},
	{oldPoetryLockText, oldManifest + "web = '^1'\n[tool.poetry.dev-dependencies]\nnum = '<1.10'", "", oldBase + oldWeb + "|pip num==1.9 --hash=sha256:a9" + poetryColor + "|--no-deps"},
	{oldPoetryLockText, oldManifest + "web = '^1'\n[tool.poetry.dev-dependencies]\nnum = '<1.10'", "--no-default-groups", oldBase + oldWeb + oldNums + oldColor + "|--no-deps"},
	{oldPoetryLockText, oldManifest + "num = [{version = '~1.9', python = '3.9'}, {version = '^1.10', python = '>=3.10'}]", "", oldBase + oldNums + oldColor + "|--no-deps"},
	{oldPoetryLockText, oldManifest + "socks = {version = '*', platform = 'win32 || darwin'}\ncolor = {version = '*', optional = true}", "", oldBase + "|warning|--no-deps"},
	{oldPoetryLockText, oldManifest + "color = {version = '*', optional = true, platform = '!=win32'}", "--extra more", oldBase + poetryColor + "|--no-deps"},
	{oldPoetryLockText, oldManifest + "[tool.poetry.group.g]\noptional = true\ndependencies.color = '*'", "--group g", oldBase + poetryColor + "|--no-deps"},
	{oldPoetryLockText, oldManifest + "color = '*'\nsetuptools = '*'", "", oldBase + poetryColor + "|warning|--no-deps"},
	{oldPoetryLockText, oldManifest + "added = '*'", "", `!the dependency "added" is not in the lock`},
	{oldPoetryLockText, oldManifest + "num = '^2'", "", `!no locked version of "num" fits`},
	{oldPoetryLockText, "", "", "!is from Poetry 1"},
}

func TestPoetryConstraints(t *testing.T) {
	for text, c := range map[string]struct{ allowed, refused string }{
		"^1.2":             {"1.2 1.10.1+cpu", "1.1.9 2 2.0rc1"},
		"^0.2.3":           {"0.2.3 0.2.9", "0.3"},
		"^0.0":             {"0.0.5", "0.1"},
		"~1":               {"1.9", "2"},
		"~1.2.3":           {"1.2.4", "1.3 1.2.2"},
		"~=1.2":            {"1.9", "2"},
		"1.2.*":            {"1.2 1.2.7", "1.20"},
		">=1, !=1.3.* <2":  {"1 1.4", "1.3.1 2 1.0.dev1"},
		"<1 || >=2.0b2":    {"0.9 2.0rc1 2.0.post1 1!0.1", "1.5 2.0a3 2.0b2.dev1"},
		"2.1":              {"2.1.0 2.1+cpu", "2.1.1 2.1.post1"},
		"==2.1+rocm.linux": {"2.1+rocm.linux", "2.1 2.1+cpu"},
	} {
		constraint, ok := parseConstraint(text)
		for want, versions := range map[bool]string{true: c.allowed, false: c.refused} {
			for version := range strings.FieldsSeq(versions) {
				if v, valid := parsePipVersion(version); !ok || !valid || constraint.allows(v) != want {
					t.Errorf("%s allows %s: want %v", text, version, want)
				}
			}
		}
	}
}

func FuzzPoetry(f *testing.F) {
	for _, c := range poetryCases {
		f.Add(c.text, c.neighbor, c.options)
	}
	f.Fuzz(checkLockError)
}

func FuzzPoetryConstraint(f *testing.F) {
	f.Add(">=2.7, !=3.0.* || ^0.0 || ~=1!2.0rc1.post2.dev3+x", "3.1")
	f.Fuzz(func(t *testing.T, text, version string) {
		c, ok := parseConstraint(text)
		v, valid := parsePipVersion(version)
		if !ok || !valid || len(text)+len(version) > 1000 {
			return
		}
		if wider, ok := parseConstraint(text + "||==" + version); !ok || !wider.allows(v) {
			t.Errorf("%s does not equal itself", version)
		}
		if twice, _ := parseConstraint(text + " || " + text); twice.allows(v) != c.allows(v) {
			t.Error("a repeated alternative changes the result")
		}
	})
}
