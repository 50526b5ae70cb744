// Package e2btest runs skerry e2b, and calls it as E2B's SDKs do.
package e2btest

import (
	"cmp"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Listener is a running skerry e2b.
type Listener struct {
	t       *testing.T
	program string
	env     []string
	cmd     *exec.Cmd
	URL     string
}

// Start runs a listener until the test ends. env selects the cluster and the secret.
func Start(t *testing.T, binDir string, env ...string) *Listener {
	l := &Listener{t: t, program: filepath.Join(binDir, "skerry"), URL: "http://127.0.0.1:0",
		env: append([]string{"SKERRY_CONTEXT=" + filepath.Join(t.TempDir(), "context.json")}, env...)}
	t.Cleanup(l.kill)
	l.URL = l.start()
	return l
}

func (l *Listener) kill() {
	if l.cmd != nil && l.cmd.Process != nil {
		_, _ = l.cmd.Process.Kill(), l.cmd.Wait()
	}
}

// Restart kills the listener and starts it at the same address.
func (l *Listener) Restart() {
	l.kill()
	l.start()
}

func (l *Listener) start() (url string) {
	l.t.Helper()
	l.cmd = exec.Command(l.program, "e2b", "--listen", strings.TrimPrefix(l.URL, "http://"))
	l.cmd.Env, l.cmd.Stderr = l.env, l.t.Output()
	out, err := l.cmd.StdoutPipe()
	if err = cmp.Or(err, l.cmd.Start()); err == nil {
		_, err = fmt.Fscanf(out, "export E2B_API_URL=%s", &url)
	}
	if err != nil {
		l.t.Fatal("the listener did not start:", err)
	}
	return url
}
