package executions

import (
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Ends that nobody waited for come into the inbox once each, though everything is
// killed at any moment; an end that was waited for does not.
func TestEndsComeOnceOverKill9(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, token := d.Agent("ann")
	unseen := map[string]int{}
	for _, pause := range []time.Duration{0, 300 * time.Millisecond, 1300 * time.Millisecond} {
		seen := c.Sh(t, "true")
		devtest.WantState(t, seen, skerryv1.StateCompleted, skerryv1.VerdictExited)
		for range 3 {
			unseen[c.Start(t, "true", nil).Id] = 0
		}
		// Let the daemons die with ends untold, being told and told.
		deadline := time.Now().Add(pause)
		d.Eventually("a moment", func() bool { return time.Now().After(deadline) })
		d.Kill()
		d.Start()
		c = d.Client(token)
	}
	var got []*skerryv1.InboxEntry
	d.Eventually("all ends are told", func() bool {
		res, err := d.Inbox(token).ReadInbox(t.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{WaitMs: 1000}))
		if err != nil {
			t.Fatal(err)
		}
		got = res.Msg.Entries
		told := 0 // what was seen may be among them
		for _, e := range got {
			if _, known := unseen[e.Id]; known {
				told++
			}
		}
		return told >= len(unseen)
	})
	for _, e := range got {
		if n, known := unseen[e.Id]; known && n == 0 {
			unseen[e.Id]++
			continue
		}
		// What was seen just before a kill may be told too: who had seen it died.
		if unseen[e.Id] > 0 || e.Kind != "execution_end" {
			t.Errorf("told again: %v", e)
		}
	}
	for id, n := range unseen {
		if n != 1 {
			t.Errorf("%s was told %d times", id, n)
		}
	}
}

// A drain waits, cancels at the deadline and lets nothing new in.
//
//skerry:test exempt=away: it drains the runner on which it expects its command
func TestDrainOfARealRunner(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, _ := d.Agent("ann")
	long := c.Start(t, "sleep 300", nil)
	d.Eventually("it runs", func() bool { return c.Get(t, long.Id).State == skerryv1.StateRunning })
	queued := c.Start(t, "true", &skerryv1.RunOptions{IdempotencyKey: "before"})
	res, err := d.Admin().Runners.DrainRunner(t.Context(), connect.NewRequest(&skerryv1.DrainRunnerRequest{Runner: "local", DeadlineS: proto.Uint32(300), Reason: "test"}))
	if err != nil || res.Msg.Runner.Schedule != skerryv1.RunnerDraining {
		t.Fatal(res, err)
	}
	_, err = c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true"}))
	if problem.Of(err).GetReason() != problem.RunnerDraining {
		t.Errorf("a new execution: %v", err)
	}
	keyed := func(key string) (*connect.Response[skerryv1.RunShellResponse], error) {
		return c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{IdempotencyKey: key, Background: true}}))
	}
	if again, err := keyed("before"); err != nil || again.Msg.Execution.Id != queued.Id {
		t.Errorf("a repeat of what was started before: %v, %v", again, err)
	}
	if _, err := keyed("new"); problem.Of(err).GetReason() != problem.RunnerDraining {
		t.Errorf("a new execution with a key: %v", err)
	}
	res, err = d.Admin().Runners.DrainRunner(t.Context(), connect.NewRequest(&skerryv1.DrainRunnerRequest{Runner: "local", DeadlineS: proto.Uint32(1), WaitMs: 30_000}))
	if err != nil || res.Msg.Runner.Schedule != skerryv1.RunnerDrained || res.Msg.Runner.Drain.Cancelled != 2 || res.Msg.Runner.Drain.Left != 0 {
		t.Fatal(res, err)
	}
	devtest.WantState(t, c.Get(t, long.Id), skerryv1.StateCancelled, skerryv1.VerdictCancelled)
	devtest.WantState(t, c.Get(t, queued.Id), skerryv1.StateCancelled, skerryv1.VerdictCancelled)
	if _, err := d.Admin().Runners.UncordonRunner(t.Context(), connect.NewRequest(&skerryv1.UncordonRunnerRequest{Runner: "local"})); err != nil {
		t.Fatal(err)
	}
	devtest.WantState(t, c.Sh(t, "true"), skerryv1.StateCompleted, skerryv1.VerdictExited)
}
