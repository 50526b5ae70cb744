package pools

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestPoolScalesFromZero(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	c, token := s.Agent("ada")
	h := &http.Client{Transport: devtest.Bearer(token)}
	k, ada := &devtest.Keeper{Client: c, T: t, Env: rpc.NewEnvironmentServiceClient(h, s.Ready.Endpoint)}, &devtest.Maker{Mover: &devtest.Mover{Client: c}, Art: rpc.NewArtifactServiceClient(h, s.Ready.Endpoint)}
	c.Write(t, "input", "one\n")
	for want, o := range map[string]*skerryv1.RunOptions{problem.NoRunner: {Npu: 1}, problem.LimitExceeded: {TimeoutS: 3601}, problem.InvalidArgument: {IdempotencyKey: "a b"}} {
		if got := c.Refusal(t, o); got != want {
			t.Errorf("%v: %q, want %s", o, got, want)
		}
	}
	_, tooLong := c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{TimeoutS: 3601}}))
	if remedy := problem.Of(tooLong).GetRemedy(); !strings.Contains(remedy, "time_limit") || !strings.Contains(remedy, "handover and start-up") {
		t.Errorf("the remedy %q does not explain the limit", remedy)
	}

	keyed := &skerryv1.RunOptions{Background: true, IdempotencyKey: "once", RunnerSelector: []string{"kind=plain"}}
	const command = "cat input >> out; echo logged; " + devtest.MakePayload
	first, dropped, second := c.Start(t, command, keyed), c.Start(t, "echo dropped >> out", devtest.Background()), c.Start(t, "echo two >> out", devtest.Background())
	if first.State != "queued" || !strings.Contains(first.WaitingFor, "pool cpu") {
		t.Errorf("without a pilot: %v", first)
	}
	cancelled, err := c.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: dropped.Id}))
	if err != nil || cancelled.Msg.Execution.State != "cancelled" {
		t.Fatalf("cancel: %v, %v", cancelled, err)
	}
	s.Head.Kill()
	s.Head.Start()
	s.Up("store")
	s.AwaitDemand("cpu", 2, 1)
	created := s.Create("cpu")
	one := created.Pilot.Name
	s.Eventually("it names the pending reason", func() bool {
		s.Update(&skerryv1.UpdatePoolRequest{Spec: devtest.CPUPool(), Jobs: map[string]*skerryv1.PilotJob{one: {Id: "7", State: "PENDING", Reason: "Resources"}}})
		return strings.Contains(c.Get(t, second.Id).WaitingFor, "job 7 is PENDING (Resources)")
	})
	console := s.Visitor(t, s.Ready.Token)
	console.Want("pools", http.StatusOK, one, "PENDING", "Resources", "kind=plain")
	for _, req := range []*skerryv1.ListExecutionsRequest{{State: "queued"}, {Everybody: true}} {
		if got := map[bool]*devtest.Client{false: c, true: s.CA}[req.Everybody].Listed(t, req); !slices.Equal(got, []string{second.Id, first.Id}) {
			t.Errorf("%v: %v", req, got)
		}
	}
	follow, err := c.Executions.FollowExecutionLogs(t.Context(), connect.NewRequest(&skerryv1.FollowExecutionLogsRequest{ExecutionId: first.Id}))
	if err != nil || !follow.Receive() {
		t.Fatal(err, follow.Err())
	}

	s.Join(one, created.JoinToken, "")
	followed := ""
	for follow.Receive() {
		for _, r := range follow.Msg().Records {
			followed += string(r.Data)
		}
	}
	if e := c.Wait(t, second.Id); e.Runner != one || c.Read(t, "out") != "one\ntwo\n" || followed != "logged\n" || follow.Err() != nil {
		t.Fatalf("%v, followed %q, %v", e, followed, follow.Err())
	}
	if got := c.Refusal(t, &skerryv1.RunOptions{Network: "absent", Background: true}); got == "" {
		t.Error("a pilot that is up accepted an unknown network policy")
	}
	env := k.MakeEnvironment(t)
	k.Wheel(env, "", "alpha", "1.0")
	if _, err := ada.Art.DeclareArtifacts(t.Context(), connect.NewRequest(&skerryv1.DeclareArtifactsRequest{Paths: []string{"out"}})); err != nil {
		t.Fatal(err)
	}
	console.Want("pools", http.StatusOK, `href="/ui/runners/`+one)
	s.Retire(one)
	s.Visitor(t, token).Want("executions/"+first.Id, http.StatusOK, "logged")

	envs, err := k.Env.ListEnvironments(t.Context(), connect.NewRequest(&skerryv1.ListEnvironmentsRequest{}))
	if text, _ := ada.Read(t, "out"); err != nil || len(envs.Msg.Environments) != 1 || text != "one\ntwo\n" || c.Read(t, "out") != text {
		t.Errorf("at zero: artifact %q, environments %v, %v", text, envs, err)
	}
	if again := c.Start(t, command, keyed); again.Id != first.Id || again.State != "completed" || c.Log(t, first.Id, "") != "logged\n" {
		t.Errorf("the same key at zero: %v", again)
	}
	stored := s.Stored("store")
	for trip := range 2 {
		c.Write(t, "trip", fmt.Sprint(trip))
		e := c.Start(t, "test -s big; cat trip; python -c 'import alpha; print(alpha.VALUE)'", &skerryv1.RunOptions{Background: true, EnvironmentId: "science"})
		name := s.Pilot("cpu", "")
		if e = c.Wait(t, e.Id); e.Stdout.GetText() != fmt.Sprint(trip, "1.0\n") {
			t.Fatalf("trip %d: %v", trip, e)
		}
		s.Retire(name)
	}
	s.Eventually("no branch is left", func() bool {
		res, err := c.Workspaces.ListBranches(t.Context(), connect.NewRequest(&skerryv1.ListBranchesRequest{}))
		return err == nil && len(res.Msg.Branches) == 0
	})
	if grown := s.Stored("store") - stored; grown > devtest.Payload/4 {
		t.Errorf("two trips added %d bytes", grown)
	}
	history, err := c.Workspaces.History(t.Context(), connect.NewRequest(&skerryv1.HistoryRequest{}))
	if err != nil || !strings.Contains(history.Msg.String(), first.Id) {
		t.Errorf("history: %v, %v", history, err)
	}
	usage, err := rpc.NewUsageServiceClient(h, s.Ready.Endpoint).GetUsage(t.Context(), connect.NewRequest(&skerryv1.GetUsageRequest{}))
	if ran := len(c.Listed(t, &skerryv1.ListExecutionsRequest{})) - 1; err != nil || int(usage.Msg.GetTotal().GetExecutions()) != ran {
		t.Errorf("usage of %d executions: %v, %v", ran, usage, err)
	}
}

func TestPoolSpreadsABurst(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	one := s.Pilot("cpu", "slots: 1\n")
	ada, bob := s.Mover("ada"), s.Mover("bob")
	bob.Sh(t, "echo mine > f")
	long := ada.Start(t, "sleep 600", devtest.Background())
	s.Eventually("it runs", func() bool { return ada.Get(t, long.Id).State == "running" })
	next := bob.Start(t, "cat f", devtest.Background())
	s.AwaitDemand("cpu", 1, 1)

	// What waits follows its agent and its token.
	eve, cy := s.Mover("eve"), s.Mover("cy")
	eve.Start(t, "true", devtest.Background())
	stopped := cy.Start(t, "true", devtest.Background())
	s.AwaitDemand("cpu", 3, 3)
	devtest.OperateJSON[skerryv1.ArchiveAgentResponse](s.Apart, "agent", "archive", "eve")
	work := rpc.NewWorkServiceClient(&http.Client{Transport: devtest.Bearer(s.Ready.Token)}, s.Ready.Endpoint)
	if res, err := work.CancelWork(t.Context(), connect.NewRequest(&skerryv1.CancelWorkRequest{Agent: "cy"})); err != nil || res.Msg.Cancelled != 1 || cy.Get(t, stopped.Id).State != "cancelled" {
		t.Errorf("CancelWork: %v, %v", res, err)
	}
	revoked := cy.Start(t, "true", devtest.Background())
	own, err := cy.Tokens.GetOwnToken(t.Context(), connect.NewRequest(&skerryv1.GetOwnTokenRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	devtest.OperateJSON[skerryv1.RevokeTokenResponse](s.Apart, "token", "revoke", own.Msg.Token.Id)
	if e := s.Mover("cy").Wait(t, revoked.Id); e.State != "cancelled" {
		t.Errorf("with a revoked token: %v", e)
	}
	s.AwaitDemand("cpu", 1, 1)

	two := s.Pilot("cpu", "slots: 1\n")
	if e := bob.Wait(t, next.Id); e.Runner != two || e.Stdout.GetText() != "mine\n" {
		t.Errorf("with a second pilot: %v", e)
	}
	s.Head.Kill()
	s.Head.Start()
	for _, name := range []string{"store", one, two} {
		s.Up(name)
	}
	s.Eventually("only the second is idle", func() bool {
		p := s.Pool("cpu").GetPilots()
		return len(p) == 2 && p[0].State == "up" && p[0].IdleSince == nil && p[1].IdleSince != nil
	})
	res, err := ada.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: long.Id, WaitMs: devtest.Millis(30 * time.Second)}))
	if err != nil || res.Msg.Execution.State != "cancelled" || res.Msg.Execution.Runner != one {
		t.Errorf("cancel after a restart: %v, %v", res, err)
	}
}

func TestI11PilotsEndAndVanish(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	ada := s.Mover("ada")
	// The allocation has half an hour left, and is cut short by a restart.
	short := s.Pilot("cpu", fmt.Sprintf("pilot: {expires: %q, handover: 30m}\n", time.Now().Add(time.Hour).Format(time.RFC3339)))
	cut := ada.Start(t, "echo begun | tee f; sleep 600", devtest.Background())
	s.Eventually("it runs", func() bool { return ada.Log(t, cut.Id, "") == "begun\n" })
	later := ada.Start(t, "cat f", &skerryv1.RunOptions{Background: true, TimeoutS: 3000})
	s.Nodes[short].Kill()
	s.Join(short, "", fmt.Sprintf("pilot: {expires: %q, handover: 30m}\n", time.Now().Add(20*time.Minute).Format(time.RFC3339)))
	s.AwaitEnd(short, "TIME_LIMIT")
	if v := ada.Get(t, cut.Id).Verdict; v.GetReason() != problem.AllocationEnded || v.GetPilotEnd() != "TIME_LIMIT" || ada.Log(t, cut.Id, "") != "begun\n" {
		t.Errorf("cut off: %v", v)
	}

	doomed := s.Pilot("cpu", "")
	if e := ada.Wait(t, later.Id); e.Runner != doomed || e.Stdout.GetText() != "begun\n" {
		t.Errorf("the long command: %v", e)
	}
	s.Replicated(ada, ada.Sh(t, "echo kept > g").Workspace)
	keyed := &skerryv1.RunOptions{Background: true, IdempotencyKey: "once"}
	const command = "echo running; until test -e stop; do sleep 0.05; done"
	lost := ada.Start(t, command, keyed)
	s.Eventually("it runs", func() bool { return ada.Log(t, lost.Id, "") != "" })
	unread := ada.Start(t, command, &skerryv1.RunOptions{Background: true, Concurrent: new(true)})
	behind := ada.Start(t, "cat g", devtest.Background())
	s.Nodes[doomed].Kill()
	devtest.WriteFile(t, filepath.Join(s.Dir, doomed, "workspaces", lost.Workspace, "tree/stop"), "")
	s.EndPilot(doomed, "NODE_FAILURE", true)
	s.AwaitEnd(doomed, "NODE_FAILURE")
	if e := ada.Start(t, command, keyed); e.Id != lost.Id || e.State != "unknown" || e.Verdict.Reason != problem.PilotLost || e.Verdict.PilotEnd != "NODE_FAILURE" {
		t.Errorf("the same key after the loss: %v", e)
	}
	s.Eventually("the replica is restored", func() bool {
		res, err := ada.Files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Path: "g"}))
		return err == nil && res.Msg.Text == "kept\n"
	})
	_, token := s.Agent("ada")
	s.Eventually("the inbox reports the restore and the lost execution", func() bool {
		res, err := rpc.NewInboxServiceClient(&http.Client{Transport: devtest.Bearer(token)}, s.Ready.Endpoint).ReadInbox(t.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{}))
		return err == nil && strings.Contains(res.Msg.String(), "workspace_restored") && strings.Contains(res.Msg.String(), unread.Id)
	})
	s.Pilot("cpu", "")
	if e := ada.Wait(t, behind.Id); e.Stdout.GetText() != "kept\n" {
		t.Errorf("the command that was queued behind the lost one: %v", e)
	}
}

func TestPoolsServeJobsAndEnvironments(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool(), &skerryv1.PoolSpec{Name: "npu", Slots: 2, Npus: 2, MaxPilots: 1})
	k := s.Keeper("ada")
	_, err := k.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}))
	if p := problem.Of(err); p.GetReason() != problem.WaitingForPilot || !p.GetRetryable() {
		t.Fatalf("an environment without a pilot: %v", err)
	}
	s.AwaitDemand("cpu", 0, 1)
	cpu := s.Pilot("cpu", "")
	s.Eventually("the workspace is on the pilot", func() bool { return s.Pool("cpu").Pilots[0].Workspaces == 1 })
	k.Sh(t, `echo data > d; echo '{"data": "d"}' > job.json`)

	job := k.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "test.copy.v1", ConfigPath: "job.json"})
	unknown := k.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "absent"})
	s.AwaitDemand("npu", 2, 1)
	manifests := t.TempDir()
	devtest.WriteFile(t, manifests+"/copy.yaml", devtest.CopyManifest)
	devtest.WriteFile(t, manifests+"/copy.sh", devtest.CopyScript)
	model := devtest.WriteFile(t, manifests+"/model.bin", "model\n")
	if err := os.Chmod(model, 0o644); err != nil {
		t.Fatal(err)
	}
	npu := s.Pilot("npu", "npu: {drivers: [fake], fake: 2, workloads: "+manifests+", assets: {model: "+model+"}}\n")
	if e := k.Wait(t, job.Execution.Id); e.State != "completed" || e.Runner != npu {
		t.Fatalf("the job: %v", e)
	}
	if v := k.Wait(t, unknown.Execution.Id).Verdict; v.Kind != "start_failed" || v.Reason != problem.NotFound {
		t.Errorf("an unknown workload: %v", v)
	}
	s.Retire(npu)
	for _, where := range []string{"store", cpu} {
		result, err := k.NPU.GetJobResult(t.Context(), connect.NewRequest(&skerryv1.GetJobResultRequest{JobId: job.Id}))
		if err != nil || len(result.Msg.Files) != 1 || result.Msg.Job.State != "succeeded" {
			t.Errorf("the result on %s: %v, %v", where, result, err)
		}
		k.Sh(t, "true")
	}
	if jobs, err := k.NPU.ListJobs(t.Context(), connect.NewRequest(&skerryv1.ListJobsRequest{})); err != nil || len(jobs.Msg.Jobs) != 2 {
		t.Errorf("jobs: %v, %v", jobs, err)
	}

	orphan := k.Start(t, "true", &skerryv1.RunOptions{Background: true, Npu: 1})
	if _, err := s.Pools.DeletePool(t.Context(), connect.NewRequest(&skerryv1.DeletePoolRequest{Pool: "npu"})); err != nil {
		t.Fatal(err)
	}
	if v := k.Wait(t, orphan.Id).Verdict; v.Reason != problem.NoRunner {
		t.Errorf("after its pool was deleted: %v", v)
	}
}

//skerry:test quick
func TestPoolServesToolsAndForks(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	c, token := s.Agent("ada")
	tools := s.MCPOverHTTP(t, token)
	text, _ := tools.Good("run_shell", map[string]any{"command": "echo made > f", "wait_ms": 0})
	if !strings.Contains(text, "a pilot of pool cpu") {
		t.Errorf("run_shell without a pilot: %s", text)
	}
	name := s.Pilot("cpu", "")
	tools.Good("run_shell", map[string]any{"command": "grep made f", "wait_ms": 30_000})
	fork, err := rpc.NewForkServiceClient(&http.Client{Transport: devtest.Bearer(token)}, s.Ready.Endpoint).ForkAgent(t.Context(), connect.NewRequest(&skerryv1.ForkAgentRequest{Name: "kid"}))
	if err != nil {
		t.Fatal(err)
	}
	kid := s.Client(fork.Msg.Secret)
	e := kid.Sh(t, "cat f")
	if e.Runner != name || e.Stdout.GetText() != "made\n" {
		t.Errorf("the fork: %v", e)
	}
	s.Retire(name)
	// A parent reads its child's executions on the storage runner, and others do not.
	if got := c.Log(t, e.Id, ""); got != "made\n" {
		t.Errorf("the child's log: %q", got)
	}
	waiting, eve := kid.Start(t, "true", devtest.Background()), s.Mover("eve")
	eve.Write(t, "f", "her own")
	if _, err := eve.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: waiting.Id})); connect.CodeOf(err) != connect.CodeNotFound || kid.Get(t, waiting.Id).State != "queued" {
		t.Errorf("another agent cancelled it: %v", err)
	}
	devtest.OperateJSON[skerryv1.PurgeAgentResponse](s.Apart, "agent", "purge", "ada", "--descendants", "--yes", "--undo-period", "0")
	s.AwaitDeletions()
	s.AwaitDemand("cpu", 0, 0)
	if left := s.Entries("store/executions"); len(left) > 0 {
		t.Errorf("after the purge: %v", left)
	}
}
