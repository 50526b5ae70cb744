package cli

import (
	"fmt"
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
	_, sent, err := p.read(strings.NewReader("variables:\n  A: ${V}\ndependencies:\n- pip:\n  - a==${V}\n"))
	if want := "variables:\n  A: ${V}\ndependencies:\n- pip:\n  - a==1\n"; err != nil || sent["-"] != want {
		t.Errorf("%q, %v", sent, err)
	}
}
