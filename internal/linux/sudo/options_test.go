package sudo

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestParseOptions(t *testing.T) {
	for line, want := range map[string]string{
		"-nEu app -g#5 A=1 -H ls -l B=2":       "{nEugH app 5 [] [A=1] [ls -l B=2]}",
		"--user=app --preserve-env=A,B -- -x":  "{u app  [A B] [] [-x]}",
		"--group staff --prompt= --login /a=b": "{gpi  staff [] [] [/a=b]}",
		"-e file":                              "the option -e is not supported",
		"--chroot=/x ls":                       "the option --chroot=/x is not supported",
		"--login=yes":                          "the option --login=yes is not supported",
		"-u":                                   "-u needs a value",
	} {
		o, err := parseOptions(strings.Fields(line))
		got := fmt.Sprint(o)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}

// The command is always an unchanged end of the arguments.
func FuzzParseOptions(f *testing.F) {
	f.Add("-nEu app --group=x A=1 -- ls -l")
	f.Fuzz(func(t *testing.T, line string) {
		args := strings.Split(line, " ")
		if o, err := parseOptions(args); err == nil && !slices.Equal(o.command, args[len(args)-len(o.command):]) {
			t.Errorf("%q", o.command)
		}
	})
}

func TestShellExpandsOnlyVariables(t *testing.T) {
	args := shellArgs("sh", []string{"printf", "[%s]", "a b", "", "x\ny", "*;`id`'\"\\", "é\xff", "$0"})
	out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).Output()
	if want := "[a b][][x\ny][*;`id`'\"\\][é\xff][sh]"; string(out) != want {
		t.Errorf("%q, %v", out, err)
	}
}

func FuzzParseSu(f *testing.F) {
	f.Add("- app -lc x --shell=/bin/sh -- -a")
	f.Fuzz(func(t *testing.T, line string) {
		args := strings.Split(line, " ")
		o, _ := parseSu(args)
		for _, operand := range o.operands {
			if !slices.Contains(args, operand) {
				t.Errorf("%q is no argument", operand)
			}
		}
	})
}
