package sandbox

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/sandbox/supervisor"
)

func TestFailedSysctlFailsTheStart(t *testing.T) {
	w := newWorld(t, nil)
	root, policy := w.newRoot(t, instanceImage, "", false), w.policy
	policy.Workspace, policy.Cwd, policy.Root, policy.Args = "", "/", &Root{Layer: &root}, []string{"bash", "-c", ":"}
	r := w.begin(t, policy, func(_ string, s *supervisor.Spec) {
		for i, f := range s.Files {
			if f.Name == "layout" {
				s.Files[i].Data = bytes.Replace(f.Data, []byte(`max_user_namespaces":"`), []byte(`max_user_namespaces":"x`), 1)
			}
		}
	}).end(t)
	if r.Kind != supervisor.KindStartFailed || !strings.Contains(r.Detail, "set the sysctl user.max_user_namespaces") {
		t.Errorf("%+v", r)
	}
}

// A parent that has died leaves a pipe without a reader. The layout is invalid, so nothing starts either way.
func TestI1IsolateNoticesADeadParent(t *testing.T) {
	for _, dead := range []string{"nobody", "the shim", "the host command"} {
		name := filepath.Join(t.TempDir(), "layout")
		if err := os.WriteFile(name, []byte("?"), 0o600); err != nil {
			t.Fatal(err)
		}
		layout, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer layout.Close()
		cmd := exec.Command(shimBinary, "isolate", "3", "--", "true")
		cmd.Env, cmd.Stderr, cmd.ExtraFiles = []string{"SKERRY_LIFELINE=4"}, writeEnd(t, dead != "the shim"), []*os.File{layout, writeEnd(t, dead != "the host command")}
		_ = cmd.Run()
		if offset, _ := layout.Seek(0, io.SeekCurrent); (offset > 0) != (dead == "nobody") {
			t.Errorf("%s has died, and %d bytes of the layout were read", dead, offset)
		}
	}
}

func writeEnd(t *testing.T, hasReader bool) *os.File {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	if !hasReader {
		r.Close()
		for err == nil { // a concurrent fork may still have a copy
			_, err = w.WriteString("x")
		}
	}
	return w
}
