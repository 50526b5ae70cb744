package depfile

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

var includes = map[string]string{"d/base.txt": "-r r.txt\nidna\n", "c.txt": "idna<4\n", "bad.txt": "\n--user\n"}

func parseText(name, text string) (*File, error) {
	return Parse(name, func(asked string) ([]byte, error) {
		if asked == name {
			return []byte(text), nil
		}
		if other, ok := includes[asked]; ok {
			return []byte(other), nil
		}
		return nil, fs.ErrNotExist
	})
}

func summary(f *File) string {
	out := strings.TrimSpace(f.Manager + " " + f.Language + " " + f.Name)
	add := func(kind string, entries ...Entry) {
		for _, e := range entries {
			if e.Text != "" {
				out += fmt.Sprintf("\n%s %s %s", strings.TrimPrefix(e.At, f.Path+":"), kind, e.Text)
			}
		}
	}
	add("python", f.RequiresPython)
	add("channel", f.Channels...)
	add("conda", f.Conda...)
	add("index", f.Index)
	add("extra", f.ExtraIndexes...)
	add("pip", f.Pip...)
	add("local", f.Local...)
	add("constraint", f.Constraints...)
	for _, p := range f.Pinned {
		add("pin", Entry{strings.Join([]string{p.Name, p.Version, p.Build, p.MD5, p.SHA256}, ","), p.At})
	}
	for _, w := range f.Warnings {
		at, _, _ := strings.Cut(w, ": ")
		out += "\nwarning " + at
	}
	return out
}

var samples = []struct{ name, text, want string }{
	{"d/r.txt", `# café \
-i https://a.example/simple --extra-index-url=https://b.example
six==1 ; os_name == "posix" \
    --hash sha256:aa \
    --hash=sha256:bb  # via x
-rbase.txt
--constraint "../c.txt"
-e .[test]
mine[a] @ file:///workspace/mine
x @ git+https://g.example/x#subdirectory=y`, `pip python
2 index https://a.example/simple
2 extra https://b.example
3 pip six==1 ; os_name == "posix" --hash=sha256:aa --hash=sha256:bb
d/base.txt:2 pip idna
10 pip x @ git+https://g.example/x#subdirectory=y
8 local -e .[test]
9 local /workspace/mine[a]
c.txt:1 constraint idna<4`},
	{"-", `name: /opt/envs/lab
channels: [defaults, bioconda]
dependencies:
- python=3.10
- pywin32  # [win]
- sel(linux): gcc
- pip:
  - six
  - -c c.txt
prefix: /opt/envs/lab`, `conda python lab
2 channel bioconda
2 channel conda-forge
4 conda python=3.10
6 conda gcc
8 pip six
c.txt:1 constraint idna<4
warning -:5
warning -:2`},
	{"r.yml", "name: null\nchannels: [own, nodefaults]\ndependencies: [own::r-mass]", "conda r\n2 channel own\n3 conda own::r-mass"},
	{"list.txt", "List of packages in environment: \"/e\"\n\nzlib=1.3=h_0\nsix=1.0=pypi_0\n", "conda python\n3 conda zlib=1.3=h_0\n4 pip six==1.0"},
	{"x.lock", "# platform: linux-64\n@EXPLICIT\nhttps://c.example/c/noarch/r-base-1%214-0.tar.bz2#" + strings.Repeat("a", 32) + "\nhttps://c.example/c/noarch/b-1-0.conda#" + strings.Repeat("b", 64),
		"conda r\n3 pin r-base,1!4,0," + strings.Repeat("a", 32) + ",\n4 pin b,1,0,," + strings.Repeat("b", 64)},
	{"pyproject.toml", `[project]
name = "demo" # it's not "six"
requires-python = ">=3.9"
dependencies = [
  "six",
  "idna; os_name == \"nt\"",
]
[tool.uv]
constraint-dependencies = ["six<2"]`, "pip python demo\n3 python >=3.9\n5 pip six\n6 pip idna; os_name == \"nt\"\n9 constraint six<2"},
	{"pylock.toml", `lock-version = "1.0"
default-groups = ["default"]
[[packages]]
name = "six"
version = "1"
marker = "'default' in dependency_groups or 'x' in extras"
sdist = {hashes = {sha256 = "bb"}}
wheels = [{hashes = {sha256 = "aa"}}]
[[packages]]
name = "x"
vcs = {type = "git", url = "https://g.example/x", commit-id = "cc"}
[[packages]]
name = "demo"
directory = {path = ".", editable = true}`, `pip python
3 pip six==1 ; os_name == 'posix' or os_name != 'posix' --hash=sha256:aa --hash=sha256:bb
9 pip x @ git+https://g.example/x@cc
12 local -e .`},
	{"renv.lock", `{"Packages": {
"R6": {"Package": "R6", "Version": "2.5-1", "Source": "Repository", "Hash": "aa"}}}`, "cran r\n2 pin R6,2.5-1,,,"},
}

func TestFormatsInEveryEncoding(t *testing.T) {
	for _, s := range samples {
		crlf := strings.ReplaceAll(s.text, "\n", "\r\n")
		wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf)
		if err != nil {
			t.Fatal(err)
		}
		for form, text := range map[string]string{"plain": s.text, "BOM": "\ufeff" + crlf, "UTF-16": wide, "CR": strings.ReplaceAll(s.text, "\n", "\r"),
			"Latin-1": strings.ReplaceAll(s.text, "é", "\xe9"), "trailing space": strings.ReplaceAll(s.text, "\n", " \n")} {
			if f, err := parseText(s.name, text); err != nil {
				t.Errorf("%s, %s: %v", s.name, form, err)
			} else if got := summary(f); got != s.want {
				t.Errorf("%s, %s:\n%s", s.name, form, got)
			}
		}
	}
}

func TestRefusalsNameTheLine(t *testing.T) {
	for text, want := range map[string]string{
		"-r bad.txt":                           "bad.txt:2: the option --user",
		"a\n-r gone.txt":                       "f:2: cannot read",
		"\n":                                   "f: is empty",
		"-r":                                   "f:1: -r has no value",
		"-r https://a.example/r":               "f:1: a URL",
		"-i https://${TOKEN}@a.example":        "f:1: environment variables",
		"--require-hashes\nsix==1":             "f:2: the requirement has no hash",
		"six @ file:///build/work":             `f:1: "/build/work" is outside`,
		"s\x00i\x00":                           "f: is neither UTF-8",
		"channels: []\ndependences: [a]":       `f:2: "dependences" is not`,
		"dependencies: [a]\ndependencies: [b]": "f:2: the section",
		"dependencies: [a]\n---\nname: b":      "f: has several",
		"dependencies:\n- pip: six":            "f:2: expected a list",
		"@EXPLICIT\nnumpy":                     "f:2: is not the URL",
		"[tool.pixi.dependencies]\na='1'":      "f: has no [project]",
		"lock-version='2.0'":                   "f:1: lock-version",
		"{\n,":                                 "f:2: invalid",

		"[project]\ndependencies=['A_b']\n[tool.uv.sources]\na-b={}": "f:2: a-b comes from",
		"{\"Packages\":{\n\"x\":{\"Source\":\"GitHub\"}}}":           `f:2: "x" has the unsupported`,
	} {
		if _, err := parseText("f", text); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestEndlessIncludes(t *testing.T) {
	_, err := Parse("f", func(string) ([]byte, error) { return []byte("-r loop/f"), nil })
	if err == nil || !strings.Contains(err.Error(), "over the limit") {
		t.Error(err)
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range samples {
		f.Add(s.text)
	}
	for _, c := range pipReference {
		f.Add(c[0])
	}
	for _, s := range shapes(1000) {
		f.Add(s.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var e *Error
		if _, err := parseText("f", text); err != nil && (!errors.As(err, &e) || e.At == "" || e.Remedy == "") {
			t.Errorf("no position or remedy: %v", err)
		}
	})
}
