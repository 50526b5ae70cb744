package pools

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/modeltest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/runnerd/journal"
)

// awaitIdle waits until the only pilot of the pool "cpu" is idle, or busy.
func awaitIdle(s *devtest.PoolSite, idle bool) {
	s.T.Helper()
	s.Eventually(fmt.Sprint("the pilot is idle: ", idle), func() bool {
		p := s.Pool("cpu").GetPilots()
		return len(p) == 1 && p[0].State == skerryv1.PilotUp && (p[0].IdleSince != nil) == idle
	})
}

func TestToolWorkersOnPilots(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	c, token := s.Agent("ada")
	c.Write(t, "MEMORY.md", "a needle\n")
	tools := s.MCPAt(t, token, "?toolsets=memory,agents")
	asked, respond := make(chan struct{}, 1), make(chan struct{})
	model := devtest.ModelConfig(t, "", func(r modeltest.Request) modeltest.Reply {
		select {
		case asked <- struct{}{}:
		default:
		}
		select {
		case <-respond:
		case <-t.Context().Done():
		}
		return devtest.Obey(r)
	})
	// search starts at zero pilots, and starts one once the call has requested it.
	search := func(word string) (pilot string) {
		found := make(chan string, 1)
		go func() {
			defer close(found)
			for t.Context().Err() == nil {
				if text, _, _ := tools.Tool("memory_search", m{"query": word}); !strings.HasPrefix(text, problem.WaitingForPilot) {
					found <- text
					return
				}
			}
		}()
		s.AwaitDemand("cpu", 0, 1)
		pilot = s.Pilot("cpu", model)
		if text := <-found; !strings.Contains(text, `"content":"a `+word) {
			t.Fatalf("%s on %s: %s", word, pilot, text)
		}
		return pilot
	}
	first := search("needle")
	awaitIdle(s, true) // although the worker is alive

	key := tools.WantTask("idle", "agent_spawn", m{"agent_id": "general-purpose"})["agent_key"]
	task := tools.WantTask("running", "agent_send", m{"agent_key": key, "timeout_seconds": 0, "message": "say done"})
	s.Eventually("the subagent waits for its model", func() bool { return len(asked) > 0 })
	// A new leader knows only what the pilot reports from now on.
	s.Head.Kill()
	s.Head.Start()
	s.Up("store")
	s.Eventually("the worker counts as work", func() bool { return s.RunnerNamed(first).GetRunning() == 1 })
	awaitIdle(s, false)
	close(respond)
	awaitIdle(s, true)
	tools = s.MCPAt(t, token, "?toolsets=memory,agents")
	tools.WantTask("completed", "task_output", m{"task_id": task["task_id"]}, "done")

	s.Retire(first)
	c.Write(t, "MEMORY.md", "a thimble\n")
	search("thimble")
}

func TestPoolLimitsAndQuotas(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	ada, bob := s.Mover("ada"), s.Mover("bob")
	keyed := &skerryv1.RunOptions{Background: true, IdempotencyKey: "once"}
	first := ada.Start(t, "true", keyed)
	for range journal.MaxHeldPerAgent - 1 {
		ada.Start(t, "true", devtest.Background())
	}
	_, err := ada.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: devtest.Background()}))
	if p := problem.Of(err); p.GetReason() != problem.LimitExceeded || !p.GetRetryable() || !strings.HasPrefix(p.GetLimit(), "256 ") {
		t.Errorf("one command too many: %v", err)
	}
	if again := ada.Start(t, "true", keyed); again.Id != first.Id {
		t.Errorf("a repeated key at the limit: %v", again)
	}
	late := bob.Start(t, "touch ran", devtest.Background())
	if _, err := ada.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: first.Id})); err != nil {
		t.Fatal(err)
	}
	ada.Start(t, "true", devtest.Background())
	if got := ada.Refusal(t, devtest.Background()); got != problem.LimitExceeded {
		t.Errorf("at the limit again: %q", got)
	}
	admin := &http.Client{Transport: devtest.Bearer(s.Ready.Token)}
	res, err := rpc.NewWorkServiceClient(admin, s.Ready.Endpoint).CancelWork(t.Context(), connect.NewRequest(&skerryv1.CancelWorkRequest{Agent: "ada"}))
	if err != nil || res.Msg.Cancelled != journal.MaxHeldPerAgent {
		t.Fatalf("CancelWork: %v, %v", res, err)
	}

	// The quota is used up while the command waits.
	quota := &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "bob", CpuHours: new(0.0)}}
	if _, err := rpc.NewUsageServiceClient(admin, s.Ready.Endpoint).SetQuota(t.Context(), connect.NewRequest(quota)); err != nil {
		t.Fatal(err)
	}
	s.Pilot("cpu", "")
	if e := bob.Wait(t, late.Id); e.State != "failed" || e.Verdict.Kind != "start_failed" || e.Verdict.Reason != problem.QuotaExceeded {
		t.Errorf("over the quota: %v", e)
	}
	devtest.WantState(t, ada.Sh(t, "true"), "completed", "exited")
}

func TestFullPoolReplacesAnIdlePilot(t *testing.T) {
	t.Parallel()
	spec := devtest.CPUPool()
	spec.MaxPilots = 1
	s := devtest.NewPoolSite(t, spec)
	ada, bob := s.Mover("ada"), s.Mover("bob")
	old := s.Pilot("cpu", fmt.Sprintf("pilot: {expires: %q}\n", time.Now().Add(30*time.Minute).Format(time.RFC3339)))
	ada.Sh(t, "echo kept > f")
	busy := bob.Start(t, "sleep 600", devtest.Background())
	s.Eventually("it runs", func() bool { return bob.Get(t, busy.Id).State == "running" })
	long := ada.Start(t, "cat f", &skerryv1.RunOptions{Background: true, TimeoutS: 3000})
	s.AwaitDemand("cpu", 1, 1)
	awaitIdle(s, false)
	if _, err := bob.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: busy.Id})); err != nil {
		t.Fatal(err)
	}
	s.AwaitEnd(old, skerryv1.PilotReplaced)
	s.AwaitDemand("cpu", 1, 1)
	next := s.Pilot("cpu", "")
	if e := ada.Wait(t, long.Id); e.Runner != next || e.Stdout.GetText() != "kept\n" {
		t.Errorf("on the new pilot: %v", e)
	}
}
