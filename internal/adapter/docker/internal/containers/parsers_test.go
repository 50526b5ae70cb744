package containers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"

	"skerry.internal/internal/adapter/docker/internal/streams"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestParseBind(t *testing.T) {
	for text, want := range map[string]string{"/b": "volume  /b false", "a:/b:nocopy": "volume a /b false", "/a:/b": "bind /a /b false", "/a:/b:z,ro,rslave": "bind /a /b true"} {
		m, err := parseBind(text)
		if got := fmt.Sprintf("%s %s %s %v", m.Type, m.Source, m.Target, m.ReadOnly); got != want || err != nil {
			t.Errorf("%s: got %s, %v", text, got, err)
		}
	}
	for _, text := range []string{"/a:/b:readonly", "/a:/b:ro:z"} {
		if _, err := parseBind(text); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func FuzzParseBind(f *testing.F) {
	f.Add("/a:/b:ro,z")
	f.Add("a:/b")
	f.Fuzz(func(t *testing.T, text string) {
		m, err := parseBind(text)
		whole := fmt.Sprintf("%s:%s:%s", m.Source, m.Target, m.Consistency)
		if err == nil && (!strings.Contains(whole, text) || (m.Type == mount.TypeBind) != strings.HasPrefix(m.Source, "/")) {
			t.Errorf("got %+v", m)
		}
	})
}

func TestKeepsAlive(t *testing.T) {
	for command, want := range map[string]bool{
		"sleep 2h": true, "sh -c sleep infinity": true, "/entry.sh tail -f /dev/null": true, "cat": true, "/bin/bash": true, "/entry.sh bash": true, "tini -- sh": true,
		"bash train.sh": false, "sh -c train; sleep 5": false, "cat data": false, "python train.py --class cat": false, "python train.py data/cat": false,
	} {
		if keepsAlive(strings.Fields(command)) != want {
			t.Errorf("%s: want %v", command, want)
		}
	}
}

func TestReport(t *testing.T) {
	for _, c := range []struct {
		verdict *skerryv1.Verdict
		code    int
		text    string
	}{
		{&skerryv1.Verdict{Kind: skerryv1.VerdictExited, ExitCode: new(int32(3))}, 3, ""},
		{&skerryv1.Verdict{Kind: skerryv1.VerdictSignaled, Signal: "SIGTERM"}, 143, ""},
		{&skerryv1.Verdict{Kind: skerryv1.VerdictStartFailed, ExitCode: new(int32(127)), Detail: "x"}, 127,
			"OCI runtime exec failed: exec failed: unable to start container process: exec: \"prog\": executable file not found in $PATH\r\n"},
		{&skerryv1.Verdict{Kind: skerryv1.VerdictOOMKilled, ExitCode: new(int32(0)), Detail: "x"}, 137, "skerry: oom killed: x\n"},
		{&skerryv1.Verdict{Kind: skerryv1.VerdictLost}, codeLost, ""},
		{nil, codeLost, ""},
	} {
		var text strings.Builder
		code, err := report(c.verdict, "prog", &streams.Output{To: &text, Raw: true, Stdout: true, Stderr: true})
		if code != c.code || text.String() != c.text || (err != nil) != (code == codeLost) {
			t.Errorf("%v: got %d, %q, %v", c.verdict, code, &text, err)
		}
	}
}
