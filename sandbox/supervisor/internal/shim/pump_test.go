package shim

import (
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execlog"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

func TestVerdictWaitsForOutputOnASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPump(execlog.NewWriter(t.TempDir(), wire.LogLimits{}), -1, -1)
		var err error
		if p.stop, err = unix.Eventfd(0, unix.EFD_CLOEXEC); err != nil {
			t.Fatal(err)
		}
		defer unix.Close(p.stop)
		time.AfterFunc(10*pipeLimit, func() { close(p.done) })
		c := &instanceCommand{p: &process{dir: t.TempDir(), pump: p}, in: &instance{}, stopping: -1}
		if err := c.finish(); err != nil || len(c.p.notes) > 0 {
			t.Errorf("it gave up on the output: %q, %v", c.p.notes, err)
		}
	})
}
