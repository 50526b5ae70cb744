package shell

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func run(t *testing.T, argv []string) (output string, status int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

//skerry:test slow
func TestScriptsRunAlikeInEveryForm(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a script")
	for text, want := range map[string]string{
		"# it's\nf() {\necho \\\n$1\n}\nf $1\ncat <<E\n\xd0\xd5\nE\necho $LINENO\n":   "arg\n\xd0\xd5\n10\n",
		"#!/bin/sh\n[[ ${BASH_SOURCE[0]} == \"$0\" ]]\necho \"$0\"\nfalse\necho no\n": file + "\n",
		"echo 'echo ${BASH_SOURCE##*.}' >\"$0.lib\"\n. \"$0.lib\"\nbash \"$0.lib\"\n": "lib\nlib\n",
		"#!/usr/bin/env python3\nimport sys\nprint(sys.argv[1])\n":                    "arg\n",
		"#!/usr/bin/env -S A='b c' dash\nfalse\necho $A $1\n":                         "b c arg\n",
	} {
		crlf := strings.ReplaceAll(text, "\n", "\r\n")
		for _, form := range []string{text, crlf, bom + text, bom + crlf, strings.Replace(crlf, "\r", "", 1), strings.TrimSpace(crlf), strings.ReplaceAll(text, "\n", "\r")} {
			if err := os.WriteFile(file, []byte(form), 0o600); err != nil {
				t.Fatal(err)
			}
			if got, _ := run(t, append(Script(file, form, true), "arg")); got != want {
				t.Errorf("%q printed %q", form, got)
			}
		}
	}
}

func TestCleanKeepsData(t *testing.T) {
	for _, text := range []string{"printf 'a\r\nb\r\n' >f", "cat <<'E'\nit's\r\nE\necho \"a\r\n\""} {
		if got := Clean(text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}

func TestHintAppearsWhenTheModesDiffer(t *testing.T) {
	for text, want := range map[string]string{
		"yes | head -2; echo after": "SIGPIPE", "echo $not_set": "unset", "false\necho after": "later commands", "false | cat": "any of its",
		"false": "", "true &&\nfalse;": "", "echo a; exit 3": "", "sh -c 'true; false'": "", "sh <<E\ntrue\nfalse\nE\n": "", "true; true": "",
	} {
		out, status := run(t, append(Bash(true), "-c", text))
		_, plain := run(t, append(Bash(false), "-c", text))
		if got := Hint(text, status, out); !strings.Contains(got, want) || (got == "") != (status == plain) {
			t.Errorf("%q: status %d, plain %d, hint %q", text, status, plain, got)
		}
	}
}

func FuzzShellText(f *testing.F) {
	f.Add("#!/bin/env -S a\r\ncat <<E 'a' $'b' \"c\" \\\n\nE\n")
	f.Fuzz(func(t *testing.T, text string) {
		if join := strings.NewReplacer("\r", "", "\n", ""); join.Replace(Clean(text)) != join.Replace(strings.TrimPrefix(text, bom)) {
			t.Error("Clean removed text")
		}
		if argv := Script("/f", text, false); argv[len(argv)-1] != "/f" {
			t.Errorf("%q does not run the script", argv)
		}
	})
}
