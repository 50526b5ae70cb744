package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestPipFlagsBecomePackages(t *testing.T) {
	var p packageFlags
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	p.register(flags)
	if err := flags.Parse([]string{"a", "--no-deps", "--pre=false", "--find-links", "my wheels", "-e", ".", "-f", "-"}); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%q", p.packages(flags.Args())); got != `["a" "--no-deps" "--find-links='my wheels'" "-e ."]` {
		t.Error(got)
	}
	t.Setenv("V", "1")
	_, sent, err := p.read(t.Context(), strings.NewReader("variables:\n  A: ${V}\ndependencies:\n- pip:\n  - a==${V}\n"))
	if want := "variables:\n  A: ${V}\ndependencies:\n- pip:\n  - a==1\n"; err != nil || sent["-"] != want {
		t.Errorf("%q, %v", sent, err)
	}
}

func TestLockDoesNotReadTheEnvironment(t *testing.T) {
	t.Setenv("TOKEN", "secret")
	for name, c := range map[string][2]string{
		"uv.lock":           {"version = 1\nrequires-python = '>=3'\n[[package]]\nname = '${TOKEN}'", "${TOKEN}"},
		"conda-lock.yml":    {"version: 1\npackage:\n- url: https://f.example/${TOKEN}", "${TOKEN}"},
		"requirements.lock": {"a==${TOKEN}", "secret"},
	} {
		name = filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(name, []byte(c[0]), 0o600); err != nil {
			t.Fatal(err)
		}
		p := packageFlags{files: []string{name}}
		if file, contents, err := p.read(t.Context(), nil); err != nil || !strings.Contains(contents[file], c[1]) {
			t.Error(contents, err)
		}
	}
}
