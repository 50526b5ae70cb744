package depfile

import (
	"errors"
	"maps"
	"strings"
	"testing"
)

const activationText = `[workspace]
name = "lab"
channels = []
[dependencies]
zlib = "*"
[activation.env]
Z = "z"
A = "$CONDA_PREFIX/share:${PIXI_PROJECT_ROOT}/src"
B = "$Z/b $A"
C = "$LATER"
LATER = "l"
PATH = "$PIXI_PROJECT_ROOT/bin:$PATH"
LIBS = "/l${LIBS:+:$LIBS}${PATH:+ ${NONE:-none}}"
E = 'a\$b "q" \\ ~ $ %Z%'
G = 'b\\c'
O = "base"
COMMAND = "$(date)"
AFTER = "$COMMAND"
CACHE = "$HOME/cache"
[target.linux.activation.env]
O = "$O/linux"
T = "$Z/t"
[feature.f.activation.env]
Z = "fz"
[environments]
e = ["f"]
`

// The values are those of "pixi run -e e env" with pixi 0.69.
func TestPixiVariablesAreExpandedInPixisOrder(t *testing.T) {
	want := map[string]string{"Z": "fz", "A": "/env/share:/workspace/p$/src", "B": "fz/b /env/share:/workspace/p$/src", "C": "", "LATER": "l",
		"PATH": "/workspace/p$/bin:/bin", "LIBS": "/l none", "E": `a$b "q" \ ~ $ %Z%`, "G": `b\\c`, "O": "/linux", "T": "fz/t",
		"PIXI_PROJECT_ROOT": "/workspace/p$", "PIXI_PROJECT_MANIFEST": "/workspace/p$/pixi.toml", "PIXI_PROJECT_NAME": "lab", "PIXI_ENVIRONMENT_NAME": "e"}
	files := map[string]string{"pixi.toml": activationText, "pixi.lock": strings.Replace(forHost.Replace(pixiLockText), "default:", "e:", 1)}
	request := Request{Choice: Choice{optPixiEnvironment: {"e"}}, Dir: "/workspace/p$", Exists: func(name string) bool { return files[name] != "" }}
	for name := range files {
		f, err := request.Parse(t.Context(), name, func(name string) ([]byte, error) { return []byte(files[name]), nil })
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Assign(f.Activation, map[string]string{"CONDA_PREFIX": "/env", "PATH": "/bin"}); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: %q %v", name, got, err)
		}
		for _, part := range []string{"COMMAND is not set: its value needs a shell", "AFTER is not set: $COMMAND", "CACHE is not set: $HOME", "C uses $LATER"} {
			if !strings.Contains(strings.Join(f.Warnings, "\n"), part) {
				t.Errorf("%s: no %q in %q", name, part, f.Warnings)
			}
		}
	}
}

func TestI10VariablesCannotGrowWithoutLimit(t *testing.T) {
	doubling := []Assignment{}
	for range 100 {
		doubling = append(doubling, Assignment{"A", "x$A$A"})
	}
	if _, err := Assign(doubling, nil); !errors.Is(err, errTooLong) {
		t.Error(err)
	}
	_, err := parseText("pixi.toml", "[workspace]\nchannels = []\n[dependencies]\na = '*'\n[activation.env]\n"+numbered("A%d = '$B'\n", 1000))
	if err == nil || !strings.Contains(err.Error(), "over the limit") {
		t.Error(err)
	}
}

func FuzzAssign(f *testing.F) {
	f.Add(`${A:+:$A}${B:-\$ ${C}} $ \\`)
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = Assign([]Assignment{{"A", text}}, map[string]string{"A": "a"}) // it must not panic
		set, err := Assign([]Assignment{{"A", literal.Replace(text)}}, nil)
		if len(text) <= maxExpanded && (err != nil || set["A"] != text) {
			t.Errorf("%q %v", set, err)
		}
	})
}

func TestExportOfAnotherSystemIsRecognized(t *testing.T) {
	for text, want := range map[string]string{
		"dependencies: [zlib=1.3=h8359307_2]\nprefix: /Users/a/miniforge3/envs/b": "from macOS|--from-history|remove the build after each version",
		"dependencies: [appnope=0.1, {pip: [pyobjc-core==10]}]":                   "from macOS|remove appnope, pyobjc-core",
		"# platform: osx-arm64\nzlib=1.3=h8359307_2":                              "from macOS",
		"dependencies: [vc=14.3=h8a93ad2_21]\nprefix: C:\\Users\\a":               "from Windows|remove vc and the build",
		"dependencies: [zlib=1.3=hb9d3cd8_2]\nprefix: /home/a/envs/b":             "",
		"dependencies: [zlib]\nprefix: /Users/a/envs/b":                           "",
		"dependencies:\n- zlib=1\n- appnope # [osx]":                              "",
		"dependencies:\n- pip:\n  - appnope ; sys_platform == 'darwin'":           "",
	} {
		f, err := parseText("f", text)
		if err != nil {
			t.Fatal(err)
		}
		for part := range strings.SplitSeq(want, "|") {
			if !strings.Contains(f.OtherSystem, part) || want == "" && f.OtherSystem != "" {
				t.Errorf("%s: %q, want %q", text, f.OtherSystem, want)
			}
		}
	}
}
