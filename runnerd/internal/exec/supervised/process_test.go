package supervised

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/sandboxtest"
	"skerry.internal/sandbox/supervisor"
)

var shimBinary string

func TestMain(m *testing.M) {
	code, err := sandboxtest.Main(m, &shimBinary)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// sleeper is a sandbox whose set-up lasts until it is stopped.
type sleeper struct {
	resumeErr error
	resumed   bool
}

func (*sleeper) Spec(context.Context) (supervisor.Spec, error) {
	return supervisor.Spec{Argv: []string{"/bin/sleep", "1000"}}, nil
}
func (*sleeper) Begin(context.Context, *supervisor.Handle, bool) error { return nil }
func (*sleeper) Release()                                              {}

func (s *sleeper) Resume() error {
	s.resumed = true
	return s.resumeErr
}

func newProcess(s *sleeper) *Process {
	return New(Config{Sandbox: s, Log: slog.New(slog.DiscardHandler)})
}

func spawn(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
	return supervisor.Start(ctx, shimBinary, dir, spec)
}

func TestAStopDuringTheStartIsDelivered(t *testing.T) {
	p := newProcess(&sleeper{})
	err := p.Start(t.Context(), t.TempDir(), func(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
		p.Stop(ctx, Stop{Reason: "first", Cause: exitcause.HeadLost})
		p.Stop(ctx, Stop{Reason: "second"})
		return spawn(ctx, dir, spec)
	})
	if err != nil {
		t.Fatal(err)
	}
	if exit, _ := p.Wait(t.Context()); exit.CancelReason != "first" || exit.Cause != exitcause.HeadLost {
		t.Errorf("%+v", exit)
	}
}

func TestAStoppedProcessDoesNotStart(t *testing.T) {
	p := newProcess(&sleeper{})
	p.Stop(t.Context(), Stop{})
	if err := p.Start(t.Context(), t.TempDir(), spawn); !errors.Is(err, ErrStopped) || p.Handle() != nil {
		t.Errorf("got %v", err)
	}
}

func TestASupervisorThatExitsImmediatelyFailsTheStart(t *testing.T) {
	p := newProcess(&sleeper{})
	if err := p.Start(t.Context(), t.TempDir(), supervisor.NewLauncher("/bin/false", 0).Start); err != nil {
		t.Fatal(err)
	}
	if exit, ok := p.Wait(t.Context()); !ok || exit.Kind != supervisor.KindStartFailed || exit.Cause != exitcause.NoSupervisor {
		t.Errorf("%+v", exit)
	}
}

func TestAttachResumesOnlyWhatRuns(t *testing.T) {
	p, dir := newProcess(&sleeper{}), t.TempDir()
	if err := p.Start(t.Context(), dir, spawn); err != nil {
		t.Fatal(err)
	}
	for status := (supervisor.Status{State: supervisor.StateRunning}); status.ShimPID == 0 && status.State == supervisor.StateRunning; time.Sleep(time.Millisecond) {
		status, _ = p.Handle().Status(t.Context())
	}
	attach := func(s *sleeper, want Found) *Process {
		t.Helper()
		next := newProcess(s)
		if got, err := next.Attach(t.Context(), dir); got != want || s.resumed != (want.State == supervisor.StateRunning) {
			t.Errorf("got %+v, %v, with %+v; want %+v", got, err, s, want)
		}
		return next
	}
	attach(&sleeper{resumeErr: os.ErrPermission}, Found{State: supervisor.StateRunning})
	next := attach(&sleeper{}, Found{State: supervisor.StateRunning, Resumed: true})
	next.Stop(t.Context(), Stop{Reason: "enough"})
	if exit, _ := next.Wait(t.Context()); exit.Kind != supervisor.KindCancelled {
		t.Errorf("%+v", exit)
	}
	attach(&sleeper{}, Found{State: supervisor.StateExited})
}

// An instance's runs, and a tool's workers, use one directory in turn.
func TestALateStopSparesTheNextSupervisor(t *testing.T) {
	for _, kill := range []bool{false, true} {
		first, next, dir := newProcess(&sleeper{}), newProcess(&sleeper{}), t.TempDir()
		if err := first.Start(t.Context(), dir, spawn); err != nil {
			t.Fatal(err)
		}
		first.Stop(t.Context(), Stop{Reason: "first"})
		first.Wait(t.Context())
		first.Release()
		if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
			t.Fatal(err)
		}
		err := first.TryStop(t.Context(), Stop{Kill: kill})
		if left, _ := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("kill %v: the emptied directory has %v: %v", kill, left, err)
		}
		if err := next.Start(t.Context(), dir, spawn); err != nil {
			t.Fatal(err)
		}
		first.Stop(t.Context(), Stop{Kill: kill})
		next.Stop(t.Context(), Stop{Reason: "next"})
		if exit, _ := next.Wait(t.Context()); exit.CancelReason != "next" {
			t.Errorf("kill %v: the next supervisor ended with %+v", kill, exit)
		}
	}
}
