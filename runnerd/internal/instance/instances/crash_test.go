package instances_test

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/groupspec"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// call is a request that a client can repeat, and the state that follows it.
type call struct {
	do    func(*instances.Instance, context.Context) error
	state string
}

func resume(q instances.Resume) call {
	return call{func(x *instances.Instance, ctx context.Context) error { return q.Apply(ctx, x) }, "running"}
}

func stop(x *instances.Instance, ctx context.Context) error {
	return x.Stop(ctx, instancestate.Stop{Cause: ending.Requested, Reason: "enough"})
}

func snapshot(x *instances.Instance, ctx context.Context) error {
	_, err := x.Snapshot(ctx, "", nil)
	return err
}

// life follows a start, and runs the main process two more times.
var life = []call{
	{func(x *instances.Instance, ctx context.Context) error { return x.Renew(ctx, time.Hour) }, "running"},
	{(*instances.Instance).Pause, "paused"},
	resume(instances.Resume{Key: "1"}),
	{snapshot, "running"},
	{stop, "stopped: enough"},
	resume(instances.Resume{Key: "2", HoldMain: true}),
	resume(instances.Resume{Key: "3"}),
	{stop, "stopped: enough"},
	resume(instances.Resume{Key: "4"}),
	{(*instances.Instance).Delete, "missing"},
}

func TestI3InstanceSurvivesACrashAtEveryChange(t *testing.T) {
	var changes int
	simulate(t, func(h *host) {
		runLife(h, false)
		changes = h.changes
	})
	for at := 1; at <= changes; at++ {
		for _, reboot := range []bool{false, true} {
			t.Run(fmt.Sprint(at, "/reboot=", reboot), func(t *testing.T) {
				simulate(t, func(h *host) {
					h.crashAt = at
					runLife(h, reboot)
					h.must(h.Erase(h.t.Context(), "ann"))
					left, _ := filepath.Glob(h.dir + "/*/*")
					if len(left) > 0 || len(h.records) > 0 {
						h.t.Errorf("left: %v, and %d records", left, len(h.records))
					}
				})
			})
		}
	}
}

// runLife repeats the call that a crash interrupts. It returns early after a reboot.
func runLife(h *host, reboot bool) {
	var x *instances.Instance
	start := func(_ *instances.Instance, ctx context.Context) (err error) {
		req := request(&skerryv1.InstanceSpec{Group: "g", Main: &skerryv1.MainProcess{}},
			groupspec.Scratch{Kind: groupspec.OfGroup, Volume: "scratch"}, groupspec.Scratch{Kind: groupspec.Named, Volume: "named"})
		req.Status.IdempotencyKey = "0"
		x, err = h.Start(ctx, req)
		return err
	}
	for i, c := range append([]call{{start, "running"}}, life...) {
		err := c.do(x, h.t.Context())
		synctest.Wait()
		if h.crashed {
			h.restart(reboot)
			h.pass(2 * time.Second)
			checkRecordsMatchSupervisors(h)
			if reboot {
				return
			}
			err = nil
			if found, _ := h.Find("ann", x.ID()); found != nil || i == 0 {
				x = found
				err = c.do(x, h.t.Context())
			}
		}
		h.must(err)
		h.want(x, c.state)
		h.write(x, x.ID(), 1)
		checkRecordsMatchSupervisors(h)
	}
	if len(h.mains) != 3 || len(h.records) > 0 {
		h.t.Errorf("the main process ran %d times, and %d records are left", len(h.mains), len(h.records))
	}
}

func checkRecordsMatchSupervisors(h *host) {
	h.t.Helper()
	recorded, actual := map[string]string{}, map[string]string{}
	for _, x := range h.List(func(in *skerryv1.Instance) bool { return in.State != "stopped" }) {
		recorded[x.ID()] = x.Status().State
	}
	for id, p := range h.supervisors {
		if p.runs() {
			actual[id] = map[bool]string{false: "running", true: "paused"}[p.frozen]
		}
	}
	if !maps.Equal(recorded, actual) {
		h.t.Fatalf("the records say %v, and the supervisors %v", recorded, actual)
	}
}

func TestI3ARebootDoesNotRepeatAMainProcess(t *testing.T) {
	simulate(t, func(h *host) {
		x := h.start(request(&skerryv1.InstanceSpec{Main: &skerryv1.MainProcess{}}))
		h.restart(true)
		h.want(x, "stopped: the host was restarted")
	})
}

func TestAPullContinuesAfterARestartUnlessItIsStopped(t *testing.T) {
	simulate(t, func(h *host) {
		x, stopped := h.start(request(&skerryv1.InstanceSpec{Image: "slow"})), h.start(request(&skerryv1.InstanceSpec{Image: "slow"}))
		_, err := x.Await(h.t.Context(), time.Second)
		h.must(err)
		h.must(stop(stopped, h.t.Context()))
		h.restart(false)
		h.want(x, "starting: pulling")
		h.pass(time.Minute)
		h.want(x, "running")
		h.want(stopped, "failed: enough")
	})
}

func TestAWaitForFilesContinuesAfterARestart(t *testing.T) {
	simulate(t, func(h *host) {
		req := request(&skerryv1.InstanceSpec{}, groupspec.Scratch{Kind: groupspec.Named, Volume: groupspec.CopyPrefix + "c"})
		req.HoldMounts = true
		x := h.start(req)
		_, err := x.Await(h.t.Context(), time.Second)
		h.must(err)
		h.restart(false)
		h.want(x, "starting: waiting for its client's files")
		x, _ = h.Find("ann", x.ID())
		h.must(instances.Resume{}.Apply(h.t.Context(), x))
		if h.want(x, "running"); x.Status().Fault != nil {
			h.t.Errorf("it has the fault %v", x.Status().Fault)
		}
	})
}

func TestAFirstStartChecksItsUserAfterARestart(t *testing.T) {
	simulate(t, func(h *host) {
		req := request(&skerryv1.InstanceSpec{User: "unknown"}, groupspec.Scratch{Kind: groupspec.Named, Volume: groupspec.CopyPrefix + "c"})
		req.HoldMounts = true
		x := h.start(req)
		_, err := x.Await(h.t.Context(), time.Second)
		h.must(err)
		h.restart(false)
		x, _ = h.Find("ann", x.ID())
		h.must(instances.Resume{}.Apply(h.t.Context(), x))
		h.want(x, "failed: no such user")
	})
}

func TestAResumeDoesNotGetTheVerdictOfTheRunBefore(t *testing.T) {
	simulate(t, func(h *host) {
		x := h.start(request(&skerryv1.InstanceSpec{Image: "slow"}))
		h.pass(time.Minute)
		h.must(stop(x, h.t.Context()))
		h.must(instances.Resume{}.Apply(h.t.Context(), x))
		h.restart(false)
		h.pass(time.Minute)
		h.want(x, "running")
	})
}

func TestConcurrentCallsKeepRecordAndSupervisorAlike(t *testing.T) {
	for range 20 {
		simulate(t, func(h *host) {
			x := h.start(request(&skerryv1.InstanceSpec{Main: &skerryv1.MainProcess{}}))
			var calls sync.WaitGroup
			for _, c := range life[:len(life)-1] {
				calls.Go(func() { c.do(x, h.t.Context()) })
			}
			calls.Wait()
			synctest.Wait()
			checkRecordsMatchSupervisors(h)
		})
	}
}
