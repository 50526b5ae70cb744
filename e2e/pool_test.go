package e2e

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

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func cpuPool() *skerryv1.PoolSpec {
	return &skerryv1.PoolSpec{Name: "cpu", Slots: 1, MaxPilots: 2, MaxTimeoutS: 3600, Labels: map[string]string{"kind": "plain"}}
}

func background() *skerryv1.RunOptions { return &skerryv1.RunOptions{Background: true} }

func (c *client) refusal(t *testing.T, o *skerryv1.RunOptions) string {
	_, err := c.ex.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: o}))
	return problem.Of(err).GetReason()
}

func (c *client) listed(t *testing.T, req *skerryv1.ListExecutionsRequest) (ids []string) {
	t.Helper()
	res, err := c.ex.ListExecutions(t.Context(), connect.NewRequest(req))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range res.Msg.Executions {
		ids = append(ids, e.Id)
	}
	return ids
}

func TestPoolScalesFromZero(t *testing.T) {
	t.Parallel()
	s := newPoolSite(t, cpuPool())
	c, token := s.agent("ada")
	h := &http.Client{Transport: bearer(token)}
	k, ada := &keeper{c, t, rpc.NewEnvironmentServiceClient(h, s.ready.Endpoint)}, &maker{&mover{client: c}, rpc.NewArtifactServiceClient(h, s.ready.Endpoint)}
	c.write(t, "input", "one\n")
	for want, o := range map[string]*skerryv1.RunOptions{problem.NoRunner: {Npu: 1}, problem.LimitExceeded: {TimeoutS: 3601}, problem.InvalidArgument: {IdempotencyKey: "a b"}} {
		if got := c.refusal(t, o); got != want {
			t.Errorf("%v: %q, want %s", o, got, want)
		}
	}
	_, tooLong := c.ex.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{TimeoutS: 3601}}))
	if remedy := problem.Of(tooLong).GetRemedy(); !strings.Contains(remedy, "time_limit") || !strings.Contains(remedy, "handover and start-up") {
		t.Errorf("the remedy %q does not explain the limit", remedy)
	}

	keyed := &skerryv1.RunOptions{Background: true, IdempotencyKey: "once", RunnerSelector: []string{"kind=plain"}}
	const command = "cat input >> out; echo logged; " + makePayload
	first, dropped, second := c.start(t, command, keyed), c.start(t, "echo dropped >> out", background()), c.start(t, "echo two >> out", background())
	if first.State != "queued" || !strings.Contains(first.WaitingFor, "pool cpu") {
		t.Errorf("without a pilot: %v", first)
	}
	cancelled, err := c.ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: dropped.Id}))
	if err != nil || cancelled.Msg.Execution.State != "cancelled" {
		t.Fatalf("cancel: %v, %v", cancelled, err)
	}
	s.head.kill()
	s.head.start()
	s.up("store")
	s.awaitDemand("cpu", 2, 1)
	created := s.create("cpu")
	one := created.Pilot.Name
	s.eventually("it names the pending reason", func() bool {
		s.update(&skerryv1.UpdatePoolRequest{Spec: cpuPool(), Jobs: map[string]*skerryv1.PilotJob{one: {Id: "7", State: "PENDING", Reason: "Resources"}}})
		return strings.Contains(c.get(t, second.Id).WaitingFor, "job 7 is PENDING (Resources)")
	})
	console := s.visitor(t, s.ready.Token)
	console.want("pools", http.StatusOK, one, "PENDING", "Resources", "kind=plain")
	for _, req := range []*skerryv1.ListExecutionsRequest{{State: "queued"}, {Everybody: true}} {
		if got := map[bool]*client{false: c, true: s.ca}[req.Everybody].listed(t, req); !slices.Equal(got, []string{second.Id, first.Id}) {
			t.Errorf("%v: %v", req, got)
		}
	}
	follow, err := c.ex.FollowExecutionLogs(t.Context(), connect.NewRequest(&skerryv1.FollowExecutionLogsRequest{ExecutionId: first.Id}))
	if err != nil || !follow.Receive() {
		t.Fatal(err, follow.Err())
	}

	s.join(one, created.JoinToken, "")
	followed := ""
	for follow.Receive() {
		for _, r := range follow.Msg().Records {
			followed += string(r.Data)
		}
	}
	if e := c.wait(t, second.Id); e.Runner != one || c.read(t, "out") != "one\ntwo\n" || followed != "logged\n" || follow.Err() != nil {
		t.Fatalf("%v, followed %q, %v", e, followed, follow.Err())
	}
	if got := c.refusal(t, &skerryv1.RunOptions{Network: "absent", Background: true}); got == "" {
		t.Error("a pilot that is up accepted an unknown network policy")
	}
	env := k.makeEnvironment(t)
	k.wheel(env, "", "alpha", "1.0")
	if _, err := ada.art.DeclareArtifacts(t.Context(), connect.NewRequest(&skerryv1.DeclareArtifactsRequest{Paths: []string{"out"}})); err != nil {
		t.Fatal(err)
	}
	console.want("pools", http.StatusOK, `href="/ui/runners/`+one)
	s.retire(one)
	s.visitor(t, token).want("executions/"+first.Id, http.StatusOK, "logged")

	envs, err := k.env.ListEnvironments(t.Context(), connect.NewRequest(&skerryv1.ListEnvironmentsRequest{}))
	if text, _ := ada.read(t, "out"); err != nil || len(envs.Msg.Environments) != 1 || text != "one\ntwo\n" || c.read(t, "out") != text {
		t.Errorf("at zero: artifact %q, environments %v, %v", text, envs, err)
	}
	if again := c.start(t, command, keyed); again.Id != first.Id || again.State != "completed" || c.log(t, first.Id, "") != "logged\n" {
		t.Errorf("the same key at zero: %v", again)
	}
	stored := s.stored("store")
	for trip := range 2 {
		c.write(t, "trip", fmt.Sprint(trip))
		e := c.start(t, "test -s big; cat trip; python -c 'import alpha; print(alpha.VALUE)'", &skerryv1.RunOptions{Background: true, EnvironmentId: "science"})
		name := s.pilot("cpu", "")
		if e = c.wait(t, e.Id); e.Stdout.GetText() != fmt.Sprint(trip, "1.0\n") {
			t.Fatalf("trip %d: %v", trip, e)
		}
		s.retire(name)
	}
	s.eventually("no branch is left", func() bool {
		res, err := c.ws.ListBranches(t.Context(), connect.NewRequest(&skerryv1.ListBranchesRequest{}))
		return err == nil && len(res.Msg.Branches) == 0
	})
	if grown := s.stored("store") - stored; grown > payload/4 {
		t.Errorf("two trips added %d bytes", grown)
	}
	history, err := c.ws.History(t.Context(), connect.NewRequest(&skerryv1.HistoryRequest{}))
	if err != nil || !strings.Contains(history.Msg.String(), first.Id) {
		t.Errorf("history: %v, %v", history, err)
	}
	usage, err := rpc.NewUsageServiceClient(h, s.ready.Endpoint).GetUsage(t.Context(), connect.NewRequest(&skerryv1.GetUsageRequest{}))
	if ran := len(c.listed(t, &skerryv1.ListExecutionsRequest{})) - 1; err != nil || int(usage.Msg.GetTotal().GetExecutions()) != ran {
		t.Errorf("usage of %d executions: %v, %v", ran, usage, err)
	}
}

func TestPoolSpreadsABurst(t *testing.T) {
	t.Parallel()
	s := newPoolSite(t, cpuPool())
	one := s.pilot("cpu", "slots: 1\n")
	ada, bob := s.mover("ada"), s.mover("bob")
	bob.sh(t, "echo mine > f")
	long := ada.start(t, "sleep 600", background())
	s.eventually("it runs", func() bool { return ada.get(t, long.Id).State == "running" })
	next := bob.start(t, "cat f", background())
	s.awaitDemand("cpu", 1, 1)

	// What waits follows its agent and its token.
	eve, cy := s.mover("eve"), s.mover("cy")
	eve.start(t, "true", background())
	stopped := cy.start(t, "true", background())
	s.awaitDemand("cpu", 3, 3)
	operateJSON[skerryv1.ArchiveAgentResponse](s.apart, "agent", "archive", "eve")
	work := rpc.NewWorkServiceClient(&http.Client{Transport: bearer(s.ready.Token)}, s.ready.Endpoint)
	if res, err := work.CancelWork(t.Context(), connect.NewRequest(&skerryv1.CancelWorkRequest{Agent: "cy"})); err != nil || res.Msg.Cancelled != 1 || cy.get(t, stopped.Id).State != "cancelled" {
		t.Errorf("CancelWork: %v, %v", res, err)
	}
	revoked := cy.start(t, "true", background())
	own, err := cy.tok.GetOwnToken(t.Context(), connect.NewRequest(&skerryv1.GetOwnTokenRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	operateJSON[skerryv1.RevokeTokenResponse](s.apart, "token", "revoke", own.Msg.Token.Id)
	if e := s.mover("cy").wait(t, revoked.Id); e.State != "cancelled" {
		t.Errorf("with a revoked token: %v", e)
	}
	s.awaitDemand("cpu", 1, 1)

	two := s.pilot("cpu", "slots: 1\n")
	if e := bob.wait(t, next.Id); e.Runner != two || e.Stdout.GetText() != "mine\n" {
		t.Errorf("with a second pilot: %v", e)
	}
	s.head.kill()
	s.head.start()
	for _, name := range []string{"store", one, two} {
		s.up(name)
	}
	s.eventually("only the second is idle", func() bool {
		p := s.pool("cpu").GetPilots()
		return len(p) == 2 && p[0].State == "up" && p[0].IdleSince == nil && p[1].IdleSince != nil
	})
	res, err := ada.ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: long.Id, WaitMs: ms(30 * time.Second)}))
	if err != nil || res.Msg.Execution.State != "cancelled" || res.Msg.Execution.Runner != one {
		t.Errorf("cancel after a restart: %v, %v", res, err)
	}
}

func TestI11PilotsEndAndVanish(t *testing.T) {
	t.Parallel()
	s := newPoolSite(t, cpuPool())
	ada := s.mover("ada")
	// The allocation has half an hour left, and is cut short by a restart.
	short := s.pilot("cpu", fmt.Sprintf("pilot: {expires: %q, handover: 30m}\n", time.Now().Add(time.Hour).Format(time.RFC3339)))
	cut := ada.start(t, "echo begun | tee f; sleep 600", background())
	s.eventually("it runs", func() bool { return ada.log(t, cut.Id, "") == "begun\n" })
	later := ada.start(t, "cat f", &skerryv1.RunOptions{Background: true, TimeoutS: 3000})
	s.nodes[short].kill()
	s.join(short, "", fmt.Sprintf("pilot: {expires: %q, handover: 30m}\n", time.Now().Add(20*time.Minute).Format(time.RFC3339)))
	s.awaitEnd(short, "TIME_LIMIT")
	if v := ada.get(t, cut.Id).Verdict; v.GetReason() != problem.AllocationEnded || v.GetPilotEnd() != "TIME_LIMIT" || ada.log(t, cut.Id, "") != "begun\n" {
		t.Errorf("cut off: %v", v)
	}

	doomed := s.pilot("cpu", "")
	if e := ada.wait(t, later.Id); e.Runner != doomed || e.Stdout.GetText() != "begun\n" {
		t.Errorf("the long command: %v", e)
	}
	s.replicated(ada, ada.sh(t, "echo kept > g").Workspace)
	keyed := &skerryv1.RunOptions{Background: true, IdempotencyKey: "once"}
	const command = "echo running; until test -e stop; do sleep 0.05; done"
	lost := ada.start(t, command, keyed)
	s.eventually("it runs", func() bool { return ada.log(t, lost.Id, "") != "" })
	unread := ada.start(t, command, &skerryv1.RunOptions{Background: true, Concurrent: new(true)})
	behind := ada.start(t, "cat g", background())
	s.nodes[doomed].kill()
	writeFile(t, filepath.Join(s.dir, doomed, "workspaces", lost.Workspace, "tree/stop"), "")
	s.endPilot(doomed, "NODE_FAILURE", true)
	s.awaitEnd(doomed, "NODE_FAILURE")
	if e := ada.start(t, command, keyed); e.Id != lost.Id || e.State != "unknown" || e.Verdict.Reason != problem.PilotLost || e.Verdict.PilotEnd != "NODE_FAILURE" {
		t.Errorf("the same key after the loss: %v", e)
	}
	s.eventually("the replica is restored", func() bool {
		res, err := ada.files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Path: "g"}))
		return err == nil && res.Msg.Text == "kept\n"
	})
	_, token := s.agent("ada")
	s.eventually("the inbox reports the restore and the lost execution", func() bool {
		res, err := rpc.NewInboxServiceClient(&http.Client{Transport: bearer(token)}, s.ready.Endpoint).ReadInbox(t.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{}))
		return err == nil && strings.Contains(res.Msg.String(), "workspace_restored") && strings.Contains(res.Msg.String(), unread.Id)
	})
	s.pilot("cpu", "")
	if e := ada.wait(t, behind.Id); e.Stdout.GetText() != "kept\n" {
		t.Errorf("the command that was queued behind the lost one: %v", e)
	}
}

func TestPoolsServeJobsAndEnvironments(t *testing.T) {
	t.Parallel()
	s := newPoolSite(t, cpuPool(), &skerryv1.PoolSpec{Name: "npu", Slots: 2, Npus: 2, MaxPilots: 1})
	k := s.keeper("ada")
	_, err := k.env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}))
	if p := problem.Of(err); p.GetReason() != problem.WaitingForPilot || !p.GetRetryable() {
		t.Fatalf("an environment without a pilot: %v", err)
	}
	s.awaitDemand("cpu", 0, 1)
	cpu := s.pilot("cpu", "")
	s.eventually("the workspace is on the pilot", func() bool { return s.pool("cpu").Pilots[0].Workspaces == 1 })
	k.sh(t, `echo data > d; echo '{"data": "d"}' > job.json`)

	job := k.submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "test.copy.v1", ConfigPath: "job.json"})
	unknown := k.submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "absent"})
	s.awaitDemand("npu", 2, 1)
	manifests := t.TempDir()
	writeFile(t, manifests+"/copy.yaml", copyManifest)
	writeFile(t, manifests+"/copy.sh", copyScript)
	model := writeFile(t, manifests+"/model.bin", "model\n")
	if err := os.Chmod(model, 0o644); err != nil {
		t.Fatal(err)
	}
	npu := s.pilot("npu", "npu: {drivers: [fake], fake: 2, workloads: "+manifests+", assets: {model: "+model+"}}\n")
	if e := k.wait(t, job.Execution.Id); e.State != "completed" || e.Runner != npu {
		t.Fatalf("the job: %v", e)
	}
	if v := k.wait(t, unknown.Execution.Id).Verdict; v.Kind != "start_failed" || v.Reason != problem.NotFound {
		t.Errorf("an unknown workload: %v", v)
	}
	s.retire(npu)
	for _, where := range []string{"store", cpu} {
		result, err := k.npu.GetJobResult(t.Context(), connect.NewRequest(&skerryv1.GetJobResultRequest{JobId: job.Id}))
		if err != nil || len(result.Msg.Files) != 1 || result.Msg.Job.State != "succeeded" {
			t.Errorf("the result on %s: %v, %v", where, result, err)
		}
		k.sh(t, "true")
	}
	if jobs, err := k.npu.ListJobs(t.Context(), connect.NewRequest(&skerryv1.ListJobsRequest{})); err != nil || len(jobs.Msg.Jobs) != 2 {
		t.Errorf("jobs: %v, %v", jobs, err)
	}

	orphan := k.start(t, "true", &skerryv1.RunOptions{Background: true, Npu: 1})
	if _, err := s.pools.DeletePool(t.Context(), connect.NewRequest(&skerryv1.DeletePoolRequest{Pool: "npu"})); err != nil {
		t.Fatal(err)
	}
	if v := k.wait(t, orphan.Id).Verdict; v.Reason != problem.NoRunner {
		t.Errorf("after its pool was deleted: %v", v)
	}
}

func TestPoolServesToolsAndForks(t *testing.T) {
	t.Parallel()
	s := newPoolSite(t, cpuPool())
	c, token := s.agent("ada")
	tools := s.mcpHTTP(t, token)
	text, _ := tools.good("run_shell", map[string]any{"command": "echo made > f", "wait_ms": 0})
	if !strings.Contains(text, "a pilot of pool cpu") {
		t.Errorf("run_shell without a pilot: %s", text)
	}
	name := s.pilot("cpu", "")
	tools.good("run_shell", map[string]any{"command": "grep made f", "wait_ms": 30_000})
	fork, err := rpc.NewForkServiceClient(&http.Client{Transport: bearer(token)}, s.ready.Endpoint).ForkAgent(t.Context(), connect.NewRequest(&skerryv1.ForkAgentRequest{Name: "kid"}))
	if err != nil {
		t.Fatal(err)
	}
	kid := s.client(fork.Msg.Secret)
	e := kid.sh(t, "cat f")
	if e.Runner != name || e.Stdout.GetText() != "made\n" {
		t.Errorf("the fork: %v", e)
	}
	s.retire(name)
	// A parent reads its child's executions on the storage runner, and others do not.
	if got := c.log(t, e.Id, ""); got != "made\n" {
		t.Errorf("the child's log: %q", got)
	}
	waiting, eve := kid.start(t, "true", background()), s.mover("eve")
	eve.write(t, "f", "her own")
	if _, err := eve.ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: waiting.Id})); connect.CodeOf(err) != connect.CodeNotFound || kid.get(t, waiting.Id).State != "queued" {
		t.Errorf("another agent cancelled it: %v", err)
	}
	operateJSON[skerryv1.PurgeAgentResponse](s.apart, "agent", "purge", "ada", "--descendants", "--yes", "--undo-period", "0")
	s.awaitDeletions()
	s.awaitDemand("cpu", 0, 0)
	if left := s.entries("store/executions"); len(left) > 0 {
		t.Errorf("after the purge: %v", left)
	}
}
