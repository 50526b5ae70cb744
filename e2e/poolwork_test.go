package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/modeltest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/runnerd/journal"
)

// awaitIdle waits until the only pilot of the pool "cpu" is idle, or busy.
func (s *poolSite) awaitIdle(idle bool) {
	s.t.Helper()
	s.eventually(fmt.Sprint("the pilot is idle: ", idle), func() bool {
		p := s.pool("cpu").GetPilots()
		return len(p) == 1 && p[0].State == skerryv1.PilotUp && (p[0].IdleSince != nil) == idle
	})
}

func TestToolWorkersOnPilots(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	s := newPoolSite(t, cpuPool())
	c, token := s.agent("ada")
	c.write(t, "MEMORY.md", "a needle\n")
	tools := s.mcpAt(t, token, "?toolsets=memory,agents")
	asked, respond := make(chan struct{}, 1), make(chan struct{})
	model := modelConfig(t, "", func(r modeltest.Request) modeltest.Reply {
		select {
		case asked <- struct{}{}:
		default:
		}
		select {
		case <-respond:
		case <-t.Context().Done():
		}
		return obey(r)
	})
	// search starts at zero pilots, and starts one once the call has requested it.
	search := func(word string) (pilot string) {
		found := make(chan string, 1)
		go func() {
			defer close(found)
			for t.Context().Err() == nil {
				if text, _, _ := tools.tool("memory_search", m{"query": word}); !strings.HasPrefix(text, problem.WaitingForPilot) {
					found <- text
					return
				}
			}
		}()
		s.awaitDemand("cpu", 0, 1)
		pilot = s.pilot("cpu", model)
		if text := <-found; !strings.Contains(text, `"content":"a `+word) {
			t.Fatalf("%s on %s: %s", word, pilot, text)
		}
		return pilot
	}
	first := search("needle")
	s.awaitIdle(true) // although the worker is alive

	key := tools.wantTask("idle", "agent_spawn", m{"agent_id": "general-purpose"})["agent_key"]
	task := tools.wantTask("running", "agent_send", m{"agent_key": key, "timeout_seconds": 0, "message": "say done"})
	s.eventually("the subagent waits for its model", func() bool { return len(asked) > 0 })
	// A new leader knows only what the pilot reports from now on.
	s.head.kill()
	s.head.start()
	s.up("store")
	s.eventually("the worker counts as work", func() bool { return s.runnerNamed(first).GetRunning() == 1 })
	s.awaitIdle(false)
	close(respond)
	s.awaitIdle(true)
	tools = s.mcpAt(t, token, "?toolsets=memory,agents")
	tools.wantTask("completed", "task_output", m{"task_id": task["task_id"]}, "done")

	s.retire(first)
	c.write(t, "MEMORY.md", "a thimble\n")
	search("thimble")
}

func TestPoolLimitsAndQuotas(t *testing.T) {
	t.Parallel()
	s := newPoolSite(t, cpuPool())
	ada, bob := s.mover("ada"), s.mover("bob")
	keyed := &skerryv1.RunOptions{Background: true, IdempotencyKey: "once"}
	first := ada.start(t, "true", keyed)
	for range journal.MaxHeldPerAgent - 1 {
		ada.start(t, "true", background())
	}
	_, err := ada.ex.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: background()}))
	if p := problem.Of(err); p.GetReason() != problem.LimitExceeded || !p.GetRetryable() || !strings.HasPrefix(p.GetLimit(), "256 ") {
		t.Errorf("one command too many: %v", err)
	}
	if again := ada.start(t, "true", keyed); again.Id != first.Id {
		t.Errorf("a repeated key at the limit: %v", again)
	}
	late := bob.start(t, "touch ran", background())
	if _, err := ada.ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: first.Id})); err != nil {
		t.Fatal(err)
	}
	ada.start(t, "true", background())
	if got := ada.refusal(t, background()); got != problem.LimitExceeded {
		t.Errorf("at the limit again: %q", got)
	}
	admin := &http.Client{Transport: bearer(s.ready.Token)}
	res, err := rpc.NewWorkServiceClient(admin, s.ready.Endpoint).CancelWork(t.Context(), connect.NewRequest(&skerryv1.CancelWorkRequest{Agent: "ada"}))
	if err != nil || res.Msg.Cancelled != journal.MaxHeldPerAgent {
		t.Fatalf("CancelWork: %v, %v", res, err)
	}

	// The quota is used up while the command waits.
	quota := &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "bob", CpuHours: new(0.0)}}
	if _, err := rpc.NewUsageServiceClient(admin, s.ready.Endpoint).SetQuota(t.Context(), connect.NewRequest(quota)); err != nil {
		t.Fatal(err)
	}
	s.pilot("cpu", "")
	if e := bob.wait(t, late.Id); e.State != "failed" || e.Verdict.Kind != "start_failed" || e.Verdict.Reason != problem.QuotaExceeded {
		t.Errorf("over the quota: %v", e)
	}
	wantState(t, ada.sh(t, "true"), "completed", "exited")
}

func TestFullPoolReplacesAnIdlePilot(t *testing.T) {
	t.Parallel()
	spec := cpuPool()
	spec.MaxPilots = 1
	s := newPoolSite(t, spec)
	ada, bob := s.mover("ada"), s.mover("bob")
	old := s.pilot("cpu", fmt.Sprintf("pilot: {expires: %q}\n", time.Now().Add(30*time.Minute).Format(time.RFC3339)))
	ada.sh(t, "echo kept > f")
	busy := bob.start(t, "sleep 600", background())
	s.eventually("it runs", func() bool { return bob.get(t, busy.Id).State == "running" })
	long := ada.start(t, "cat f", &skerryv1.RunOptions{Background: true, TimeoutS: 3000})
	s.awaitDemand("cpu", 1, 1)
	s.awaitIdle(false)
	if _, err := bob.ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: busy.Id})); err != nil {
		t.Fatal(err)
	}
	s.awaitEnd(old, skerryv1.PilotReplaced)
	s.awaitDemand("cpu", 1, 1)
	next := s.pilot("cpu", "")
	if e := ada.wait(t, long.Id); e.Runner != next || e.Stdout.GetText() != "kept\n" {
		t.Errorf("on the new pilot: %v", e)
	}
}
