package instances

import (
	"context"
	"fmt"
	"net/http"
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

// tenant is an agent that uses instances in a cluster.
type tenant struct {
	*devtest.Client
	rpc.InstanceServiceClient
	t     *testing.T
	inbox rpc.InboxServiceClient
}

func newTenant(a *devtest.Apart, name string) *tenant {
	_, token := a.Agent(name)
	n := newTenantWith(a, token)
	a.T.Cleanup(n.deleteAll)
	return n
}

// deleteAll ends the instances, which would outlive their runners.
func (n *tenant) deleteAll() {
	ctx := context.WithoutCancel(n.t.Context())
	list, err := n.ListInstances(ctx, connect.NewRequest(&skerryv1.ListInstancesRequest{}))
	if err != nil {
		return // the agent was purged
	}
	for _, i := range list.Msg.Instances {
		if _, err := n.DeleteInstance(ctx, connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: i.Id})); err != nil {
			n.t.Error(err)
		}
	}
}

func newTenantWith(a *devtest.Apart, token string) *tenant {
	c := a.Client(token)
	h := &http.Client{Transport: devtest.Bearer(token)}
	return &tenant{c, rpc.NewInstanceServiceClient(h, a.Ready.Endpoint), a.T, rpc.NewInboxServiceClient(h, a.Ready.Endpoint)}
}

func (n *tenant) instance(req *skerryv1.StartInstanceRequest) *skerryv1.Instance {
	n.t.Helper()
	res, err := n.StartInstance(n.t.Context(), connect.NewRequest(req))
	if err != nil || res.Msg.Instance.State != skerryv1.InstanceRunning {
		n.t.Fatalf("start %v: %v, %v", req, res, err)
	}
	return res.Msg.Instance
}

func (n *tenant) in(instance, command string) *skerryv1.Execution {
	n.t.Helper()
	return n.Wait(n.t, n.Start(n.t, command, &skerryv1.RunOptions{Instance: instance}).Id)
}

func (n *tenant) inspect(id string) (*skerryv1.Instance, error) {
	res, err := n.GetInstance(n.t.Context(), connect.NewRequest(&skerryv1.GetInstanceRequest{InstanceId: id}))
	if err != nil {
		return nil, err
	}
	return res.Msg.Instance, nil
}

func (n *tenant) instances() *skerryv1.ListInstancesResponse {
	n.t.Helper()
	res, err := n.ListInstances(n.t.Context(), connect.NewRequest(&skerryv1.ListInstancesRequest{}))
	if err != nil {
		n.t.Fatal(err)
	}
	return res.Msg
}

func TestInstancesAcrossRunnersAndLeaders(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "instances: {max: 2}\n", "one", "two")
	ada, bob := newTenant(a, "ada"), newTenant(a, "bob")
	keyed := &skerryv1.StartInstanceRequest{IdempotencyKey: "once"}
	first, second := ada.instance(keyed), ada.instance(&skerryv1.StartInstanceRequest{})
	if first.Runner == second.Runner {
		t.Errorf("both are on %s", first.Runner)
	}
	ran := ada.in(first.Id, "echo kept > ~/f; echo logged")
	bobs := bob.instance(&skerryv1.StartInstanceRequest{Runner: first.Runner})
	if _, err := bob.inspect(first.Id); problem.Of(err).GetReason() != problem.NotFound || bob.Refusal(t, &skerryv1.RunOptions{Instance: first.Id}) != problem.NotFound {
		t.Errorf("another agent: %v", err)
	}
	third := ada.instance(&skerryv1.StartInstanceRequest{})
	if _, err := ada.StartInstance(t.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{WaitMs: new(uint32(0))})); connect.CodeOf(err) != connect.CodeResourceExhausted {
		t.Errorf("in a full cluster: %v", err)
	}
	gone := bob.in(bobs.Id, "echo mine")
	if _, err := bob.DeleteInstance(t.Context(), connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: bobs.Id})); err != nil {
		t.Fatal(err)
	}

	a.Head.Kill()
	a.Head.Start()
	a.Up("one")
	a.Up("two")
	if again := ada.instance(keyed); again.Id != first.Id || ada.instances().Total != 3 || ada.in(first.Id, "cat ~/f").Stdout.GetText() != "kept\n" {
		t.Errorf("after the restart: %v", again)
	}
	if ada.Log(t, ran.Id, "") != "logged\n" || !slices.Equal(bob.Listed(t, &skerryv1.ListExecutionsRequest{}), []string{gone.Id}) {
		t.Error("the commands of instances are not found")
	}
	unseen := ada.Start(t, "true", &skerryv1.RunOptions{Instance: third.Id})
	a.Eventually("the completion is in the inbox", func() bool {
		res, err := ada.inbox.ReadInbox(t.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{}))
		return err == nil && (skerryv1.Terminal(unseen.State) || strings.Contains(res.Msg.String(), unseen.Id))
	})
	if out, _ := a.Operate("runner", "list"); !strings.Contains(out, "instances: 2 of 2") {
		t.Errorf("runner list:\n%s", out)
	}
	if list := devtest.OperateJSON[skerryv1.ListWorkspacesResponse](a, "workspace", "list", "--all"); len(list.Workspaces) > 0 {
		t.Errorf("workspaces: %v", list)
	}
	a.Eventually("the quota shows its use", func() bool {
		out, _ := a.Operate("quota", "set", "--agent", "ada", "--instances", "3")
		return strings.Contains(out, " 3 / 3 ")
	})
	if _, err := ada.StartInstance(t.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{})); problem.Of(err).GetReason() != problem.QuotaExceeded {
		t.Errorf("over the quota: %v", err)
	}
}

func TestForksOverflowAndARestrictedTokenStaysOnItsRunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "instances: {max: 2}\n", "one", "two")
	ada := newTenant(a, "ada")
	source := ada.instance(&skerryv1.StartInstanceRequest{Runner: "one"})
	ada.in(source.Id, "echo forked > ~/f")
	fork := &skerryv1.ForkInstanceRequest{InstanceId: source.Id, Count: 3, IdempotencyKey: "once"}
	on := map[string]string{}
	for range 2 {
		res, err := ada.ForkInstance(t.Context(), connect.NewRequest(fork))
		if err != nil || ada.instances().Total != 4 {
			t.Fatalf("fork: %v, %v", res, err)
		}
		for _, i := range res.Msg.Instances {
			if on[i.Runner] = i.Id; ada.in(i.Id, "cat ~/f").Stdout.GetText() != "forked\n" {
				t.Errorf("%v lacks the file", i)
			}
		}
	}
	created, err := a.CA.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "ada", Runners: []string{"two"}}))
	if err != nil {
		t.Fatal(err)
	}
	token := created.Msg
	scoped := newTenantWith(a, token.Secret)
	if _, err := scoped.inspect(on["one"]); problem.Of(err).GetReason() != problem.NotFound || scoped.instances().Total != 2 {
		t.Errorf("outside the token's scope: %v", err)
	}
	running := scoped.Start(t, "until test -e ~/go; do sleep 0.1; done", &skerryv1.RunOptions{Instance: on["two"]})
	devtest.OperateJSON[skerryv1.RevokeTokenResponse](a, "token", "revoke", token.Token.Id)
	if got := scoped.Refusal(t, &skerryv1.RunOptions{Instance: on["two"]}); got != problem.Unauthenticated {
		t.Errorf("a revoked token gets %q", got)
	}
	ada.in(on["two"], "touch ~/go")
	devtest.WantState(t, ada.Wait(t, running.Id), skerryv1.StateCompleted, skerryv1.VerdictExited)
}

func TestPurgeErasesInstancesOnARunnerThatWasDown(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "", "one")
	ada, bob := newTenant(a, "ada"), newTenant(a, "bob")
	old, other := ada.instance(&skerryv1.StartInstanceRequest{}), bob.instance(&skerryv1.StartInstanceRequest{})
	ran := ada.in(old.Id, "echo secret | tee ~/f")
	if _, err := ada.SnapshotInstance(t.Context(), connect.NewRequest(&skerryv1.SnapshotInstanceRequest{InstanceId: old.Id, Name: "mine"})); err != nil {
		t.Fatal(err)
	}
	a.Nodes["one"].Kill()
	devtest.OperateJSON[skerryv1.PurgeAgentResponse](a, "agent", "purge", "ada", "--undo-period", "0", "--yes")
	a.Eventually("the purge waits for the runner", func() bool {
		d := a.Deletions()
		return len(d) == 1 && slices.Equal(d[0].WaitingFor, []string{"one"})
	})
	a.Nodes["one"].Start()
	a.AwaitDeletions()
	heir := newTenant(a, "ada")
	fresh := heir.instance(&skerryv1.StartInstanceRequest{})
	if list := heir.instances(); list.Total != 1 || list.Instances[0].Id != fresh.Id || slices.Contains(heir.Listed(t, &skerryv1.ListExecutionsRequest{}), ran.Id) {
		t.Errorf("a new agent of that name has %v", list)
	}
	if res, err := heir.StartInstance(t.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: "mine"}})); err == nil && res.Msg.Instance.State == skerryv1.InstanceRunning {
		t.Error("it starts the old agent's image")
	}
	if slices.Contains(a.Entries("one/instances"), old.Id) || !slices.Contains(a.Entries("one/instances"), other.Id) || bob.in(other.Id, "true").State != skerryv1.StateCompleted {
		t.Errorf("the runner has %v", a.Entries("one/instances"))
	}
}

func TestAnInstanceKeepsItsWorkspaceFromMoving(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "", "one", "two")
	ada := newTenant(a, "ada")
	mounted := ada.instance(&skerryv1.StartInstanceRequest{Runner: "one", Spec: &skerryv1.InstanceSpec{Workspace: true}})
	a.Eventually("the runner reports the instance", func() bool {
		return devtest.OperateJSON[skerryv1.ListRunnersResponse](a, "runner", "list").Runners[0].GetInstances().GetLive() == 1
	})
	drain := func(deadline uint32) {
		if _, err := a.CA.Runners.DrainRunner(t.Context(), connect.NewRequest(&skerryv1.DrainRunnerRequest{Runner: "one", Migrate: true, DeadlineS: &deadline})); err != nil {
			t.Fatal(err)
		}
	}
	drained := func(want string) {
		t.Helper()
		a.Eventually("the drain reports "+want, func() bool {
			return strings.Contains(devtest.OperateJSON[skerryv1.ListRunnersResponse](a, "runner", "list").Runners[0].GetDrain().String(), want)
		})
	}
	drain(3600)
	drained("instances mount it")
	devtest.WantState(t, ada.in(mounted.Id, "echo late > /workspace/f"), skerryv1.StateCompleted, skerryv1.VerdictExited)
	drain(0)
	drained("all workspaces, artifacts, instances and named images are on other runners")
	if got, err := ada.inspect(mounted.Id); got.GetState() != skerryv1.InstanceStopped || got.GetRunner() != "two" || ada.Read(t, "f") != "late\n" {
		t.Errorf("after the deadline: %v, %v", got, err)
	}
	devtest.OperateJSON[skerryv1.UncordonRunnerResponse](a, "runner", "uncordon", "one")
	a.MustReassign(mounted.Workspace, "one", false) // without the instance
	a.Eventually("the workspace is restored", func() bool { return ada.Refusal(t, &skerryv1.RunOptions{}) == "" })
	if _, err := ada.ResumeInstance(t.Context(), connect.NewRequest(&skerryv1.ResumeInstanceRequest{InstanceId: mounted.Id})); !strings.Contains(fmt.Sprint(err), `moved to runner "one"`) {
		t.Errorf("resume: %v", err)
	}
}

func TestPoolStartsAPilotForInstances(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	ada := newTenant(s.Apart, "ada")
	refused := func(req *skerryv1.StartInstanceRequest, reason, text string) {
		t.Helper()
		req.WaitMs = devtest.Millis(300 * time.Millisecond)
		if _, err := ada.StartInstance(t.Context(), connect.NewRequest(req)); problem.Of(err).GetReason() != reason || !strings.Contains(err.Error(), text) {
			t.Errorf("%v: %v", req, err)
		}
	}
	refused(&skerryv1.StartInstanceRequest{Npu: 1}, problem.NoRunner, "too few NPUs")
	refused(&skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{TimeoutS: 3601}}, problem.LimitExceeded, "spec.timeoutS")
	refused(&skerryv1.StartInstanceRequest{Runner: "cpu"}, problem.WaitingForPilot, "a pilot")
	s.AwaitDemand("cpu", 0, 1)
	one := s.Pilot("cpu", "instances: {max: 2}\n")
	s.AwaitDemand("cpu", 0, 0)
	first := ada.instance(&skerryv1.StartInstanceRequest{Runner: "cpu"})
	if second := ada.instance(&skerryv1.StartInstanceRequest{}); first.Runner != one || second.Runner != one || ada.in(first.Id, "echo here").Stdout.GetText() != "here\n" {
		t.Errorf("started %v and %v", first, second)
	}
	refused(&skerryv1.StartInstanceRequest{}, problem.WaitingForPilot, "a pilot")
	s.AwaitDemand("cpu", 0, 1)
	two := s.Pilot("cpu", fmt.Sprintf("pilot: {expires: %q}\n", time.Now().Add(time.Hour).Format(time.RFC3339)))
	s.Eventually("only the pilot without instances is idle", func() bool {
		p := s.Pool("cpu").GetPilots()
		return len(p) == 2 && p[0].IdleSince == nil && p[1].IdleSince != nil
	})
	ada.in(first.Id, "echo kept >~/f")
	s.Retire(one)
	if kept, err := ada.inspect(first.Id); kept.GetRunner() != "store" || kept.GetState() != skerryv1.InstanceStopped {
		t.Errorf("after the pilot's end: %v, %v", kept, err)
	}
	mounted := ada.instance(&skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Workspace: true}})
	s.EndPilot(two, "IDLE", false)
	s.Eventually("the pilot leaves", func() bool { return s.Pool("cpu").GetPilots()[0].State == skerryv1.PilotLeaving })
	ada.in(mounted.Id, "sleep 1") // its runner learns of it meanwhile
	ran := ada.in(mounted.Id, "echo kept | tee /workspace/f")
	if _, err := ada.StopInstance(t.Context(), connect.NewRequest(&skerryv1.StopInstanceRequest{InstanceId: mounted.Id})); err != nil || mounted.Runner != two {
		t.Fatalf("%v: %v", mounted, err)
	}
	s.AwaitEnd(two, "IDLE")
	if ada.Read(t, "f") != "kept\n" || ada.Log(t, ran.Id, "") != "kept\n" {
		t.Error("the storage runner lacks the workspace or the command")
	}
	devtest.Refuse(t, ada.ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: first.Id}, problem.WaitingForPilot, "a pilot")
	s.Pilot("cpu", "")
	for id, file := range map[string]string{first.Id: "~/f", mounted.Id: "/workspace/f"} {
		s.Eventually("it resumes on the next pilot", func() bool {
			return devtest.CallErr(ada.ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: id}) == nil
		})
		if got := ada.in(id, "cat "+file); got.Stdout.GetText() != "kept\n" {
			t.Errorf("%s: %v", file, got)
		}
	}
}

func TestUsageCountsAnInstancesBackgroundProcessesOnce(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "", "one")
	ada := newTenant(a, "ada")
	id := ada.instance(&skerryv1.StartInstanceRequest{}).Id
	const burn = "(while read -ra f </proc/self/stat && ((f[13] + f[14] < 100)); do :; done)" // one CPU second
	ada.in(id, "setsid bash -c '"+burn+"; touch ~/done; sleep 600' >/dev/null 2>&1 &")
	ada.in(id, burn+"; until test -e ~/done; do sleep 0.2; done")
	if _, err := ada.DeleteInstance(t.Context(), connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: id})); err != nil {
		t.Fatal(err)
	}
	var used *skerryv1.UsageAmounts
	a.Eventually("both are counted", func() bool {
		used = devtest.OperateJSON[skerryv1.GetUsageResponse](a, "usage").GetTotal()
		return used.GetCpuHours()*3600 > 1.9 && used.GetExecutions() == 2
	})
	if seconds := used.GetCpuHours() * 3600; seconds > 2.9 {
		t.Errorf("two CPU seconds count as %.2f", seconds)
	}
}
