package runnerd

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancefiles"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/services"
	"skerry.internal/sandbox/supervisor"
)

// Each request in each state, with a restart of the daemon or without. The instance keeps its files,
// and a command lasts until the first stop.
//
//skerry:test slow
func TestI2InstanceTransitions(t *testing.T) {
	t.Parallel()
	const running, paused, stopped = skerryv1.InstanceRunning, skerryv1.InstancePaused, skerryv1.InstanceStopped
	h := newInstanceHost(t)
	request := map[string]func() error{
		running: func() error { return instances.Resume{}.Apply(t.Context(), h.instance()) },
		paused:  func() error { return h.instance().Pause(t.Context()) },
		stopped: func() error {
			return services.Stop(t.Context(), h.exec.Engine.Runtime.Executions, h.instance(), &skerryv1.StopInstanceRequest{Reason: "enough"}, ending.Requested)
		},
	}
	state, server, marks := running, "", ""
	for _, restart := range []bool{false, true} {
		for _, next := range []string{running, paused, paused, running, stopped, stopped, paused, running, paused, stopped, running} {
			t.Logf("from %s to %s, restart %v", state, next, restart)
			err := request[next]()
			if state == stopped && next == paused {
				wantNotRunning(t, err)
				continue
			}
			h.must(err)
			state = next
			h.awaitState(state)
			if restart {
				h.must(h.Close())
				h.reopen()
				h.awaitState(state)
			}
			switch {
			case server == "":
			case state == stopped:
				if e := h.ended(server, nil); e.State != skerryv1.StateCancelled || e.Verdict.Reason != problem.InstanceNotRunning {
					t.Fatalf("the server ended as %v", e.Verdict)
				}
				server = ""
			case !h.exec.Engine.Live(server):
				t.Fatalf("the server ended as %v", h.ended(server, nil).Verdict)
			}
			id, err := h.submit("", "", "printf x >>/marks; cat /marks")
			if state != running {
				wantNotRunning(t, err)
				continue
			}
			marks += "x"
			if e := h.ended(id, err); e.Stdout.GetText() != marks {
				t.Fatalf("want %q: %v", marks, e)
			}
			if server == "" {
				server = h.serve()
			}
		}
	}
	h.must(h.instance().Delete(t.Context()))
	if e := h.ended(server, nil); e.Verdict.Reason != problem.InstanceNotRunning {
		t.Errorf("after the deletion: %v", e.Verdict)
	}
	if left, err := os.ReadDir(filepath.Join(h.dir, "instances")); len(left) > 0 || err != nil {
		t.Errorf("left: %v, %v", left, err)
	}
}

func wantNotRunning(t *testing.T, err error) {
	t.Helper()
	if p, ok := errors.AsType[*problem.Error](err); !ok || p.Reason != problem.InstanceNotRunning {
		t.Fatalf("got %v", err)
	}
}

//skerry:test slow
func TestI2InstanceEndsWhileTheDaemonIsDown(t *testing.T) {
	t.Parallel()
	h := newInstanceHost(t)
	const reason = "done; the command was wrong"
	for want, end := range map[string]func(supervisor.Instance) error{
		reason:               func(s supervisor.Instance) error { return s.Cancel(t.Context(), reason) },
		"its timeout passed": func(s supervisor.Instance) error { return s.Renew(t.Context(), 1) },
		"its processes were killed on the host": func(s supervisor.Instance) error {
			status, err := s.Status(t.Context())
			if status.ShimPID == 0 {
				t.Fatalf("no supervisor: %v", err)
			}
			return syscall.Kill(status.ShimPID, syscall.SIGKILL)
		},
	} {
		server := h.serve()
		h.must(h.Close())
		h.must(end(h.supervisor()))
		_, err := h.supervisor().Wait(t.Context())
		h.must(err)
		h.reopen()
		if got := h.awaitState(skerryv1.InstanceStopped); got != want {
			t.Errorf("the detail is %q, want %q", got, want)
		}
		if e := h.ended(server, nil); e.State != skerryv1.StateCancelled && e.State != skerryv1.StateUnknown {
			t.Errorf("%s: the server ended as %v", want, e.Verdict)
		}
		h.must(instances.Resume{}.Apply(t.Context(), h.instance()))
		h.awaitState(skerryv1.InstanceRunning)
	}
}

func TestInstanceRefusalsKeepTheirCause(t *testing.T) {
	t.Parallel()
	h := newInstanceHost(t)
	for _, c := range []struct{ user, cwd, want string }{{"nobody-here", "", "/etc/passwd"}, {"", "/the instance stopped", `"/the instance stopped"`}} {
		if v := h.ended(h.submit(c.user, c.cwd, "true")).Verdict; v.Kind != skerryv1.VerdictStartFailed || v.Reason != "" || v.UnknownUser != c.user || !strings.Contains(v.Detail, c.want) {
			t.Errorf("%+v: %v", c, v)
		}
	}
	_, err := instancefiles.Call{Request: instancefs.Request{Op: instancefs.Stat, Path: "/"}, User: "nobody-here",
		Receive: func(io.Reader) error { return nil }}.Run(t.Context(), h.instance())
	if p, ok := errors.AsType[*problem.Error](err); !ok || p.Field != "user" {
		t.Errorf("a file call as an unknown user: %v", err)
	}
}
