package sandbox

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/sandboxtest"
	"skerry.internal/sandbox/supervisor"
)

// opener makes a world on the backend under test.
type opener func(t testing.TB, change func(*Config)) *world

// perBackend runs the test against every backend of this machine. An ordinary
// user's machine has bubblewrap alone: containerd is for a daemon that is root.
// make test samples one backend, except for the tests of isolation.
func perBackend(t *testing.T, test func(t *testing.T, open opener)) {
	tests := map[string]func(*testing.T){
		Bubblewrap: func(t *testing.T) { test(t, newWorld) },
		"prepared": func(t *testing.T) { test(t, onPool) },
		Containerd: func(t *testing.T) { test(t, onContainerd(sandboxtest.StartContainerd(t))) },
	}
	backends := []string{Bubblewrap, "prepared", Containerd}
	switch {
	case strings.HasPrefix(t.Name(), "TestI7"):
	case os.Getuid() == 0:
		backends = suitetest.Sample(t, 1, backends)
	default: // containerd only reports its skip
		backends = append(suitetest.Sample(t, 1, backends[:2]), Containerd)
	}
	for _, name := range backends {
		t.Run(name, tests[name])
	}
}

func onContainerd(c *sandboxtest.Containerd) opener {
	return func(t testing.TB, change func(*Config)) *world {
		t.Helper()
		w := newWorld(t, func(config *Config) {
			config.Backend, config.Containerd.Address = Containerd, c.Address
			if change != nil {
				change(config)
			}
		})
		w.containerd = c
		return w
	}
}

// begun is an execution that was started.
type begun struct {
	*supervisor.Handle
	id string
	w  *world
}

// begin starts an execution of the policy.
func (w *world) begin(t testing.TB, policy Policy, change func(dir string, spec *supervisor.Spec)) *begun {
	t.Helper()
	id := fmt.Sprintf("ex_%d_%d", os.Getpid(), executions.Add(1))
	spec, err := w.host.Command(id, policy)
	if err != nil {
		t.Fatal(err)
	}
	spec.Timeout, spec.Grace, spec.Drain = 30*time.Second, 300*time.Millisecond, 300*time.Millisecond
	dir := filepath.Join(privateDir(t), "exec")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if change != nil {
		change(dir, &spec)
	}
	h, err := w.start(t, dir, spec)
	if err != nil {
		t.Fatal(err)
	}
	if err := w.host.Begin(t.Context(), id, h, policy); err != nil {
		t.Error(err)
	}
	return &begun{h, id, w}
}

// end waits for the verdict and removes what is left.
func (b *begun) end(t testing.TB) result {
	t.Helper()
	ctx := waittest.Context(t)
	exit, err := b.Wait(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.w.host.End(ctx, b.id); err != nil {
		t.Error(err)
	}
	out, errs, err := supervisor.Summary(b.Dir(), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	return result{exit, string(out.Head) + string(out.Tail), string(errs.Head) + string(errs.Tail)}
}

func ownerOf(info os.FileInfo) int {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(st.Uid)
	}
	return -1
}
