package depfile

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// outcome is summary without positions, and with the options.
func outcome(name, text string) string {
	f, err := parseText(name, text)
	if err != nil {
		return "error " + err.Error()
	}
	var out []string
	for _, line := range strings.Split(summary(f), "\n")[1:] {
		kind, rest, _ := strings.Cut(line, " ")
		if kind == "warning" {
			rest = kind
		}
		out = append(out, rest)
	}
	for _, link := range f.FindLinks {
		out = append(out, "links "+link.Text)
	}
	if f.OnlyBinary {
		out = append(out, "only binary")
	}
	if len(f.Variables) > 0 {
		out = append(out, fmt.Sprint(f.Variables))
	}
	return strings.Join(append(out, f.Options...), " | ")
}

func checkOutcomes(t *testing.T, name string, cases [][2]string) {
	t.Helper()
	for _, c := range cases {
		if got := outcome(name, c[0]); got != c[1] && (!strings.HasPrefix(c[1], "error") || !strings.HasPrefix(got, c[1])) {
			t.Errorf("%q:\n got %s\nwant %s", c[0], got, c[1])
		}
	}
}

// pipReference has each form and option of pip's "Requirements File Format".
var pipReference = [][2]string{
	{"# note\ndocopt == 0.6.1 # note\nrequests [security] >= 2.8.1, \\\n == 2.8.* ; python_version < '2.7'", "pip docopt == 0.6.1 | pip requests [security] >= 2.8.1, == 2.8.* ; python_version < '2.7'"},
	{"# -*- coding: latin-1 -*-\nsix # caf\xe9", "pip six"},
	{"a @ https://h.example/a/1.zip\nhttps://h.example/b-1-py3-none-any.whl", "pip a @ https://h.example/a/1.zip | pip https://h.example/b-1-py3-none-any.whl"},
	{"./d/a-1-py3-none-any.whl\nb-1.tar.bz2\nfile:///workspace/my%20lib", "local ./d/a-1-py3-none-any.whl | local b-1.tar.bz2 | local /workspace/my lib"},
	{"./a.whl ; os_name == 'nt' --hash sha256:aa\nb[x] @ file:./b ; os_name == 'nt'", "local ./a.whl ; os_name == 'nt' --hash=sha256:aa | local ./b[x] ; os_name == 'nt'"},
	{"-e .\n--editable=lib[x]\n-e file:.#egg=a[y]&subdirectory=py\n-e 'my lib' -C a=b", "local -e . | local -e lib[x] | local -e ./py[y] | local -e my lib --config-settings=a=b"},
	{"-e git+https://g.example/x#egg=x", "pip git+https://g.example/x#egg=x | warning"},
	{"--requirement c.txt\n--constraint=file:c.txt", "pip idna<4 | constraint idna<4"},
	{"-r https://h.example/r.txt", "error r.txt:1: a URL cannot be included"},
	{"-i https://a.example\n--extra-index https://b.example", "index https://a.example | extra https://b.example"},
	{"--pypi-url https://a.example --extra-index-url=https://b.example", "index https://a.example | extra https://b.example"},
	{"--no-index\n-f wheels\n--find-links=https://a.example/l.html\n-f file:///workspace/w", "links wheels | links https://a.example/l.html | links /workspace/w | --no-index"},
	{"--no-binary A_b,c\n--only-binary c", "--no-binary=a-b | --only-binary=c"},
	{"--no-binary a\n--only-binary :all:\n--no-binary b", "only binary | --no-binary=b"},
	{"--no-binary :all:\n--no-binary :none:", ""},
	{"--no-binary 'a b'", `error r.txt:1: "a b" is not a value`},
	{"--prefer-binary --pre", "--prefer-binary | --pre"},
	{"--all-releases :all:", "--pre"},
	{"--pre\n--only-final :all:\n--all-releases a", "--all-releases=a"},
	{"--pre\n--only-final a", "warning | --pre"},
	{"--require-hashes\na==1 --hash sha256:aa\nhttps://h.example/b.zip#sha256=bb", "pip a==1 --hash=sha256:aa | pip https://h.example/b.zip#sha256=bb"},
	{"--no-require-hashes", "--no-require-hashes"},
	{"--trusted-host a.example\n--use-feature fast-deps", "warning | warning"},
	{`a --config-settings "k=it's on" --global-option="--no-user-cfg"`, `pip a --config-settings='k=it'"'"'s on' --config-settings=--global-option=--no-user-cfg`},
	{"a --index-url https://a.example\n--hash sha256:aa\n-C a=b", "pip a | warning | warning | warning"},
	{"-e file:///${PROJECT_ROOT}/lib", "local -e ./lib"},
	{"a==${VERSION}", "error r.txt:1: environment variables"},
	// pip has these on its command line only.
	{"--no-deps\n--no-build-isolation\na --no-deps", "pip a --no-deps | --no-deps | --no-build-isolation"},
	{". --only-deps", "error r.txt:1: the option --only-deps"},
	{"--target /x", "error r.txt:1: the option --target"},
	{"--no", "error r.txt:1: the option --no"},
	{"--pre=1", "error r.txt:1: --pre takes no value"},
	{"--pre six", "error r.txt:1: has text after"},
}

func TestPipReference(t *testing.T) {
	checkOutcomes(t, "r.txt", pipReference)
	for option := range takesValue {
		covered := func(c [2]string) bool { return strings.Contains(c[0], option) }
		if !slices.ContainsFunc(pipReference, covered) {
			t.Errorf("%s has no case", option)
		}
	}
}

// These are the keys and selectors of CEP 24.
func TestCondaReference(t *testing.T) {
	arch := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
	checkOutcomes(t, "e.yml", [][2]string{
		{"name: a\nprefix: /b\nplatforms: [linux-64]\ncategory: dev\ndependencies: [numpy >=1.10]", "conda numpy >=1.10"},
		{"dependencies: [a]\nmetadata: {b: c}", "conda a | warning"},
		{"channels: [bio, nodefaults]", "channel bio"},
		{"channels: [bio]", "channel bio | channel conda-forge"},
		{"channels: [/srv/c, 'https://c.example/d']", "channel file:///srv/c | channel https://c.example/d"},
		{"dependencies: [defaults::a, 'https://c.example/d/noarch/b-c-1.0-h_0.conda']", "conda a | conda https://c.example/d/noarch::b-c==1.0[build=h_0] | warning"},
		{"dependencies:\n- pip: [-r file:c.txt, --pre, -e .]", "pip idna<4 | local -e . | --pre"},
		{"dependencies:\n- npm: [a]", `error e.yml:2: "npm" is not a subsection`},
		{"variables: {A: My Value, B: 1, C: true}", "map[A:My Value B:1 C:true]"},
		{"variables: [A]", "error e.yml:1: expected variables"},
		{"variables:\n  A: [b]", "error e.yml:2: expected text"},
		{"dependencies:\n- sel(win): a\n- sel(unix): b", "conda b"},
		{"dependencies:\n- a # [osx or linux]\n- b #[linux and not " + arch + "]\n- c # [(win or unix) and " + arch + "]\n- d # [optional]\n- e # [win64]", "conda a | conda c | conda d | warning | warning"},
		{"channels:\n- a # [osx]\nvariables:\n  A: b # [win]\n  C: d", "warning | warning | map[C:d]"},
		{"common: &c [a, &b b]\ndependencies: *c\nvariables: {V: *b}", "conda a | conda b | warning | map[V:b]"},
	})
	if f, err := parseText("e.yml", "prefix: /envs/lab\ndependencies: []"); err != nil || f.Name != "lab" {
		t.Error(f, err)
	}
}

func TestProjectFiles(t *testing.T) {
	const project = "[project]\ndependencies = ['a[x]>=1']\n[tool.uv.sources]\n"
	checkOutcomes(t, "pyproject.toml", [][2]string{
		{"[project]\ndynamic = ['dependencies']", "local . --only-deps"},
		{"[build-system]\nrequires = []", "local . --only-deps"},
		{"[project]\ndynamic = ['dependencies']\n[tool.setuptools.dynamic]\ndependencies = {file = ['c.txt']}", "pip idna<4"},
		{"[tool.poetry.dependencies]\na = '^1'\n[[tool.poetry.source]]\nname = 'b'\nurl = 'https://b.example'", "extra https://b.example | local . --only-deps | warning"},
		{project + "A = {git = 'https://g.example/a', tag = 'v1', subdirectory = 'py'}", "pip a[x] @ git+https://g.example/a@v1#subdirectory=py"},
		{project + "a = {path = 'lib', editable = true}", "local -e lib[x]"},
		{project + "a = {path = 'a.whl'}", "local a.whl[x]"},
		{project + "a = [{url = 'https://h.example/a.zip', marker = \"os_name == 'nt'\"}]", "pip a[x] @ https://h.example/a.zip ; os_name == 'nt' | pip a[x]>=1"},
		{project + "a = {index = 'i'}\n[[tool.uv.index]]\nname = 'i'\nurl = 'https://i.example'\nexplicit = true", "extra https://i.example | pip a[x]>=1 | warning"},
		{project + "[tool.uv]\nno-build-isolation-package = ['a']\nprerelease = 'allow'\nfind-links = ['w']", "pip a[x]>=1 --no-build-isolation | links w | --pre"},
		{"lock-version = '1.0'\n[[packages]]\nname = 'a'\narchive = {url = 'https://h.example/a.zip', hashes = {sha256 = 'aa'}}", "pip a @ https://h.example/a.zip --hash=sha256:aa"},
	})
	checkOutcomes(t, "setup.py", [][2]string{{"import setuptools", "local . --only-deps"}})
}

func TestTakeOptions(t *testing.T) {
	f, rest, err := TakeOptions(nil, []string{"a", "--pre", "-f", "my wheels", "--no-binary=b", "-e .", "--index-url=x", "c --no-deps"})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%q %q %q", rest, f.Options, f.FindLinks[0].Entry); got != `["a" "-e ." "--index-url=x" "c --no-deps"] ["--pre" "--no-binary=b"] {"my wheels" "packages[2]"}` {
		t.Error(got)
	}
	if f, _, err := TakeOptions(nil, []string{"a"}); f != nil || err != nil {
		t.Error(f, err)
	}
}

func TestExpand(t *testing.T) {
	lookup := func(name string) string { return map[string]string{"V": "1", "PWD": "/home"}[name] }
	if got := Expand("a==${V} # ${V}\n${PWD} ${UNSET} $V", lookup); got != "a==1 # ${V}\n${PWD} ${UNSET} $V" {
		t.Error(got)
	}
}

func FuzzCutOptions(f *testing.F) {
	for _, c := range pipReference {
		f.Add(c[0])
	}
	f.Fuzz(func(t *testing.T, line string) {
		_, options, _ := CutOptions(line)
		for _, o := range options {
			if _, again, err := CutOptions(o.String()); err != nil || len(again) != 1 || again[0] != o {
				t.Errorf("%q became %q, %v", o, again, err)
			}
		}
	})
}
