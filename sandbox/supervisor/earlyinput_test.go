package supervisor

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestInputClosedBeforeTheSandboxStarts(t *testing.T) {
	for name, text := range map[string]string{"one line": "hi\n", "empty": ""} {
		t.Run(name, func(t *testing.T) {
			f := interactive(t, nil, "cat")
			release := f.holdLaunch(t)
			h := f.start(t)
			if _, err := h.WriteInput(t.Context(), InputChunk{Writer: "t", Data: []byte(text), Close: true}); err != nil {
				t.Fatal(err)
			}
			release()
			exit := wait(t, h)
			if out, _ := f.output(t); out != text || code(exit) != 0 {
				t.Errorf("output %q, exit %+v", out, exit)
			}
		})
	}
}

// holdLaunch keeps bubblewrap from starting until release is called.
func (f *fixture) holdLaunch(t *testing.T) (release func()) {
	t.Helper()
	path := filepath.Join(f.workspace, "gate")
	if err := unix.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	gate, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = gate.Close() })
	if err := gate.Chmod(0o644); err != nil {
		t.Fatal(err)
	}
	f.spec.Argv = append([]string{"/bin/sh", "-c", `read go <"$0/gate" && exec "$@"`, "{path:workspace}"}, f.spec.Argv...)
	return func() {
		if _, err := gate.WriteString("\n"); err != nil {
			t.Fatal(err)
		}
	}
}
