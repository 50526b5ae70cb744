package coordinator

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

type startRequest = skerryv1.StartInstanceRequest

func wantProblem(t *testing.T, err error, reason, text string) {
	t.Helper()
	if err == nil || problem.Of(err).GetReason() != reason || !strings.Contains(err.Error(), text) {
		t.Errorf("got %s %v, want %s with %q", problem.Of(err).GetReason(), err, reason, text)
	}
}

func TestInstancesSpreadAndWriteNothingToRaft(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.run(instanceRunner("a", 2))
		k.run(instanceRunner("b", 5))
		k.run(instanceRunner("c", 5))
		ann := k.instancesAs(k.token("agent", "ann"))
		before, on := k.settledIndex(), map[string]int{}
		var started []string
		for i := range 12 {
			instance := ann.start(&startRequest{IdempotencyKey: fmt.Sprint("key", i)})
			if started = append(started, instance.GetId()); i < 3 && on[instance.GetRunner()] > 0 {
				t.Errorf("start %d went to %s again", i, instance.GetRunner())
			}
			on[instance.GetRunner()]++
		}
		if !maps.Equal(on, map[string]int{"a": 2, "b": 5, "c": 5}) {
			t.Errorf("placed %v", on)
		}
		_, err := ann.try(&startRequest{})
		wantProblem(t, err, problem.LimitExceeded, "full")
		if after := k.node.Raft.LastIndex(); after != before {
			t.Errorf("the index went from %d to %d", before, after)
		}
		var listed []string
		for page := (&skerryv1.ListInstancesResponse{}); len(listed) == 0 || page.GetNextPageToken() != ""; {
			if page = ann.list(&skerryv1.ListInstancesRequest{Limit: 5, PageToken: page.GetNextPageToken()}); page.GetTotal() != 12 {
				t.Fatalf("page %v", page)
			}
			for _, i := range page.GetInstances() {
				listed = append(listed, i.GetId())
			}
		}
		slices.Sort(started)
		if slices.Reverse(started); !slices.Equal(listed, started) {
			t.Errorf("listed %v, want %v", listed, started)
		}
	})
}

func TestInstancesOnRunnersThatRefuseThem(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		old, unfit := newNamed("old"), instanceRunner("unfit", 5)
		old.APILevel, unfit.Instances.Summary.Problem = 3, "bubblewrap is missing"
		k.run(old)
		ann := k.instancesAs(k.token("agent", "ann"))
		_, err := ann.try(&startRequest{})
		wantProblem(t, err, problem.Unsupported, `runner "old" is too old for instances`)
		k.run(unfit)
		_, err = ann.try(&startRequest{})
		wantProblem(t, err, problem.Unsupported, "bubblewrap is missing")
		k.run(instanceRunner("works", 5))
		if got := ann.start(&startRequest{}).GetRunner(); got != "works" {
			t.Errorf("placed on %s", got)
		}
		for text, c := range map[string]struct {
			req    *startRequest
			reason string
		}{
			`"old" is too old`: {&startRequest{Runner: "old"}, problem.Unsupported},
			"use one of":       {&startRequest{Runner: "nowhere"}, problem.NoRunner},
			"zone":             {&startRequest{RunnerSelector: []string{"zone=b"}}, problem.NoRunner},
			"0 NPUs":           {&startRequest{Runner: "works", Npu: 1}, problem.NoRunner},
			"spec.memory":      {&startRequest{Spec: &skerryv1.InstanceSpec{Memory: "lots"}}, problem.InvalidArgument},
			"waitMs":           {&startRequest{WaitMs: new(uint32(30001))}, problem.LimitExceeded},
		} {
			_, err := ann.try(c.req)
			wantProblem(t, err, c.reason, text)
		}
	})
}

func TestStartsRememberWhoHasAnImage(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		a, b := instanceRunner("a", 50), instanceRunner("b", 50)
		b.Images = []*skerryv1.Image{{Id: "sha256:1", Names: []string{"registry.example/debian"}, Architecture: "amd64"}}
		k.run(a)
		k.run(b)
		ann := k.instancesAs(k.token("agent", "ann"))
		from := func(image string) *skerryv1.Instance {
			return ann.start(&startRequest{Spec: &skerryv1.InstanceSpec{Image: image}})
		}
		for range 5 {
			if got := from("registry.example/debian").GetRunner(); got != "b" {
				t.Errorf("placed on %s", got)
			}
		}
		if a.ImageLists() != 1 || b.ImageLists() != 1 {
			t.Errorf("asked %d and %d times", a.ImageLists(), b.ImageLists())
		}
		if got := from("mine").GetRunner(); got != "a" {
			t.Errorf("an unknown image went to the busier runner %s", got)
		}
		source := ann.start(&startRequest{Runner: "b"})
		must[skerryv1.SnapshotInstanceResponse](t)(ann.SnapshotInstance(t.Context(), connect.NewRequest(&skerryv1.SnapshotInstanceRequest{InstanceId: source.GetId(), Name: "mine"})))
		if got := from("mine").GetRunner(); got != "b" {
			t.Errorf("a new snapshot started on %s", got)
		}
	})
}

func TestAnUnknownImageFindsItsArchitecture(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		arm := instanceRunner("a", 50)
		arm.Instances.Summary.Architecture = "arm64"
		k.run(arm)
		k.run(instanceRunner("b", 50))
		ann := k.instancesAs(k.token("agent", "ann"))
		for _, want := range []string{"b amd64", "b amd64", "b amd64", "a arm64"} {
			runner, architecture, _ := strings.Cut(want, " ")
			if got := ann.start(&startRequest{Spec: &skerryv1.InstanceSpec{Image: "registry.example/task:" + architecture}}).GetRunner(); got != runner {
				t.Errorf("an image for %s started on %s", architecture, got)
			}
		}
	})
}

func TestUsedUpHoursStopRenewalsAndCleanupInInstances(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.run(instanceRunner("a", 5))
		secret, admin := k.token("agent", "ann"), k.token("admin", "root")
		id := k.instancesAs(secret).start(&startRequest{}).GetId()
		calls := map[string]string{
			rpc.ExecutionServiceRunShellProcedure:             `{"command":"rm big","options":{"instance":"` + id + `"}}`,
			rpc.InstanceServiceUpdateInstanceProcedure:        `{"instanceId":"` + id + `","timeoutS":60}`,
			rpc.InstanceFileServiceWriteInstanceFileProcedure: `{"instanceId":"` + id + `"}`,
			rpc.InstanceServiceStartInstanceProcedure:         `{}`,
		}
		for limit, refused := range map[string]string{`"storageBytes":0`: "WriteInstanceFile StartInstance", `"cpuHours":0`: "RunShell UpdateInstance StartInstance"} {
			k.post(rpc.UsageServiceSetQuotaProcedure, admin, `{"unset":["all"],"quota":{"agent":"ann",`+limit+`}}`)
			for procedure, request := range calls {
				if status, body := k.post(procedure, secret, request); (status != 200) != strings.Contains(refused, path.Base(procedure)) {
					t.Errorf("%s at %s: %s", procedure, limit, body)
				}
			}
		}
	})
}

func TestInstanceCallsAreForwardedAndAudited(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.run(instanceRunner("a", 5))
		secret := k.token("agent", "ann")
		id := k.instancesAs(secret).start(&startRequest{Spec: &skerryv1.InstanceSpec{Env: map[string]string{"KEY": "hidden"}}}).GetId()
		must[skerryv1.RunShellResponse](t)(k.as(secret).executions.RunShell(t.Context(), shellIn(id)))
		upload := rpc.NewInstanceFileServiceClient(bearer{k.h2, secret}, k.url).UploadInstanceFile(t.Context())
		_ = upload.Send(&skerryv1.UploadInstanceFileRequest{Header: &skerryv1.WriteInstanceFileRequest{InstanceId: id, Path: "/etc/motd"}})
		_ = upload.Send(&skerryv1.UploadInstanceFileRequest{Data: []byte("hidden")})
		if size := must[skerryv1.UploadInstanceFileResponse](t)(upload.CloseAndReceive()).GetSize(); size != 6 {
			t.Errorf("uploaded %d bytes", size)
		}
		e := &estate{cluster: k}
		for body, want := range map[string]string{`{"executionId":"` + id + `","port":80}`: "", `{"executionId":"in_x","port":80}`: problem.NotFound} {
			if reason, answer := e.call(rpc.ExecutionServicePortForwardProcedure, secret, body, callLimit); reason != want {
				t.Errorf("%s: %s", body, answer)
			}
		}
		admin := k.token("admin", "root")
		for action, key := range map[string]string{"StartInstance": "instance.id", "RunShell": "options.instance", "UploadInstanceFile": "header.instanceId"} {
			if _, body := k.post(rpc.AuditServiceListAuditRecordsProcedure, admin, `{"action":"`+action+`"}`); !strings.Contains(body, key) || !strings.Contains(body, id) || strings.Contains(body, "hidden") {
				t.Errorf("%s: %s", action, body)
			}
		}
	})
}

func TestInstanceKeysHoldAcrossRunnersAndLeaders(t *testing.T) {
	virtual(t, func(t *testing.T) {
		dir := t.TempDir()
		k := startWith(t, testConfig(dir))
		a, b := instanceRunner("a", 50), instanceRunner("b", 50)
		stopA, stopB := k.run(a), k.run(b)
		secret := k.token("agent", "ann")
		ann, keyed := k.instancesAs(secret), func() *startRequest { return &startRequest{IdempotencyKey: "once"} }
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				if _, err := ann.try(keyed()); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		list := ann.list(&skerryv1.ListInstancesRequest{})
		if list.GetTotal() != 1 || list.GetInstances()[0].GetRunner() != "a" {
			t.Fatalf("concurrent calls started %v", list)
		}
		stopA()
		stopB()
		k.stop()

		k = startWith(t, testConfig(dir))
		k.run(b)
		ann = k.instancesAs(secret)
		_, err := ann.try(keyed())
		wantProblem(t, err, problem.OutcomeUnknown, `runner "a" is unreachable`)
		ann.start(&startRequest{IdempotencyKey: "new", FirstUse: true})
		if got := ann.list(&skerryv1.ListInstancesRequest{}); got.GetTotal() != 1 || !slices.Equal(got.GetUnreachableRunners(), []string{"a"}) {
			t.Errorf("listed %v", got)
		}
		k.run(a)
		if got := ann.start(keyed()); got.GetId() != list.GetInstances()[0].GetId() {
			t.Errorf("the key started %v", got)
		}
	})
}

func TestForkInstance(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		a := instanceRunner("a", 6)
		k.run(a)
		k.run(instanceRunner("b", 1))
		ann := k.instancesAs(k.token("agent", "ann"))
		source := ann.start(&startRequest{Spec: &skerryv1.InstanceSpec{Workspace: true, Labels: map[string]string{"task": "1"}, TimeoutS: 60}, Runner: "a"})
		fork := func(req *skerryv1.ForkInstanceRequest) (*connect.Response[skerryv1.ForkInstanceResponse], error) {
			req.InstanceId = source.GetId()
			return ann.ForkInstance(t.Context(), connect.NewRequest(req))
		}
		var results []string
		for range 2 {
			res := must[skerryv1.ForkInstanceResponse](t)(fork(&skerryv1.ForkInstanceRequest{Count: 3, Labels: map[string]string{"try": "x"}, IdempotencyKey: "k"}))
			result := res.GetImage().GetId()
			for _, i := range res.GetInstances() {
				if result += " " + i.GetId(); i.GetWorkspace() != source.GetWorkspace() || i.GetSpec().GetImage() != res.GetImage().GetId() || len(i.GetSpec().GetLabels()) != 2 || i.GetSpec().GetTimeoutS() != 60 {
					t.Errorf("fork %v", i)
				}
			}
			results = append(results, result)
		}
		if total := ann.list(&skerryv1.ListInstancesRequest{}).GetTotal(); results[0] != results[1] || total != 4 {
			t.Errorf("a repeated fork gave %q, and there are %d instances", results, total)
		}
		_, err := fork(&skerryv1.ForkInstanceRequest{Runner: "b"})
		wantProblem(t, err, problem.InvalidArgument, `stay on runner "a"`)
		_, err = fork(&skerryv1.ForkInstanceRequest{Count: 257})
		wantProblem(t, err, problem.LimitExceeded, "256")
		_, err = fork(&skerryv1.ForkInstanceRequest{Count: 4})
		wantProblem(t, err, problem.LimitExceeded, "started 2 of 4 forks (in_")
	})
}

// Nothing but the runner's journal says that the agent has executions there.
func TestCommandsOfInstancesNeedNoWorkspace(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		r := instanceRunner("a", 5)
		stop := k.run(r)
		parent := k.token("agent", "ann")
		secret := must[skerryv1.CreateTokenResponse](t)(k.as(parent).tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "child"}))).GetSecret()
		if status, body := k.post(rpc.DefaultsServiceSetAgentDefaultsProcedure, secret, `{"defaults":{"persistentHome":true,"memory":"1G"}}`); status != 200 {
			t.Fatal(body)
		}
		child, instances := k.as(secret), k.instancesAs(secret)
		id := instances.start(&startRequest{}).GetId()
		ex := must[skerryv1.RunShellResponse](t)(child.executions.RunShell(t.Context(), shellIn(id))).GetExecution()
		if h := r.Headers()[len(r.Headers())-1]; h.Get(skerryv1.HeaderDefaulted)+h.Get(skerryv1.HeaderWorkspace) != "" || h.Get(skerryv1.HeaderFamily) != "ann" {
			t.Errorf("headers %v", h)
		}
		must[skerryv1.DeleteInstanceResponse](t)(instances.DeleteInstance(t.Context(), connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: id})))
		stop()
		waittest.Until(k.t, "the runner is down", func() bool { return k.links.Get("a") == nil })
		_, err := child.executions.GetExecution(t.Context(), get(ex.GetId()))
		wantProblem(t, err, problem.RunnerUnreachable, "")
		k.run(r)
		for _, who := range []api{child, k.as(parent)} {
			must[skerryv1.GetExecutionResponse](t)(who.executions.GetExecution(t.Context(), get(ex.GetId())))
		}
		_, err = k.as(k.token("agent", "bob")).executions.GetExecution(t.Context(), get(ex.GetId()))
		wantProblem(t, err, problem.NotFound, "")
		must[skerryv1.CancelExecutionResponse](t)(k.as(k.token("admin", "root")).executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: ex.GetId()})))
		if list := must[skerryv1.ListExecutionsResponse](t)(child.executions.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{}))); len(list.GetExecutions()) != 1 {
			t.Errorf("listed %v", list)
		}
		r.End("child", r.AddExecution("child", k.node.Now()), skerryv1.StateCompleted)
		waittest.Until(k.t, "the completion is in the inbox", func() bool { return len(k.state.Read().Entries("child", 0, -1)) == 1 })
		if len(k.state.Read().WorkspacesOfAgent("child")) > 0 {
			t.Error("the agent got a workspace")
		}
	})
}

func TestAnAdminStopsAnyInstanceButSeesNoVariables(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.run(instanceRunner("a", 5))
		ann, token := k.instancesAs(k.token("agent", "ann")), k.token("admin", "root")
		id := ann.start(&startRequest{Spec: &skerryv1.InstanceSpec{Env: map[string]string{"KEY": "secret"}}}).GetId()
		for _, call := range []string{"InstanceFileService/ListInstanceFiles", "InstanceService/SnapshotInstance", "InstanceService/ForkInstance"} {
			if _, body := k.post("/skerry.v1."+call, token, `{"instanceId":"`+id+`"}`); !strings.Contains(body, problem.NotFound) {
				t.Errorf("%s: %s", call, body)
			}
		}
		if got := k.instancesAs(token).stop(id); got.GetState() != skerryv1.InstanceStopped || len(got.GetSpec().GetEnv()) > 0 || len(ann.get(id).GetSpec().GetEnv()) != 1 {
			t.Errorf("got %v", got)
		}
	})
}

func TestAToolPolicyHoldsInInstances(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.run(instanceRunner("a", 5))
		id := k.instancesAs(k.token("agent", "ann")).start(&startRequest{}).GetId()
		secret, _, err := k.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "ann",
			Policy: &skerryv1.ToolPolicy{AllowedCommands: []*skerryv1.AllowedCommand{{Argv: []string{"true"}}}}})
		if err != nil {
			t.Fatal(err)
		}
		e, denied := &estate{cluster: k}, 0
		for _, procedure := range procedures() {
			name := procedure[strings.LastIndex(procedure, "/")+1:]
			if !strings.Contains(procedure, "Instance") && !strings.Contains(procedure, "Image") {
				continue
			}
			harmless := slices.Contains([]string{"GetInstance", "ListInstances", "ListInstanceHistory", "ListWaitingStarts", "ReportInstanceFault", "ListImages", "PauseInstance", "StopInstance", "DeleteInstance"}, name)
			if reason, answer := e.call(procedure, secret, `{}`, callLimit); (reason == problem.PermissionDenied) == harmless {
				t.Errorf("%s: %s", name, answer)
			} else if !harmless {
				denied++
			}
		}
		_, body := k.post(rpc.ExecutionServiceRunCommandProcedure, secret, `{"program":"true","options":{"instance":"`+id+`"}}`)
		if denied < 13 || !strings.Contains(body, "does not allow commands in instances") {
			t.Errorf("%d calls were denied, and a command got %s", denied, body)
		}
	})
}

func TestQuotaOfInstances(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.run(instanceRunner("a", 50))
		k.run(instanceRunner("b", 50))
		parent, admin := k.token("agent", "ann"), k.token("admin", "root")
		child := must[skerryv1.CreateTokenResponse](t)(k.as(parent).tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "child"}))).GetSecret()
		if status, body := k.post(rpc.UsageServiceSetQuotaProcedure, admin, `{"quota":{"agent":"ann","instances":5}}`); status != 200 {
			t.Fatal(body)
		}
		ann := k.instancesAs(parent)
		first := ann.start(&startRequest{IdempotencyKey: "first"}).GetId()
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				if _, err := k.instancesAs([]string{parent, child}[i%2]).try(&startRequest{}); err != nil {
					wantProblem(t, err, problem.QuotaExceeded, "agent ann has used 5 of its quota of 5 instances")
				}
			})
		}
		all.Wait()
		if total := k.instancesAs(admin).list(&skerryv1.ListInstancesRequest{Everybody: true}).GetTotal(); total != 5 || ann.start(&startRequest{IdempotencyKey: "first"}).GetId() != first {
			t.Errorf("%d instances", total)
		}
		k.instancesAs(k.token("agent", "bob")).start(&startRequest{})
		must[skerryv1.RunShellResponse](t)(k.as(parent).executions.RunShell(t.Context(), shellIn(first)))
		ann.stop(first)
		ann.start(&startRequest{})
		wantProblem(t, ann.resume(first), problem.QuotaExceeded, "")
		waittest.Until(k.t, "the quota shows its use", func() bool {
			res, err := rpc.NewUsageServiceClient(bearer{k.h2, parent}, k.url).ListQuotas(t.Context(), connect.NewRequest(&skerryv1.ListQuotasRequest{}))
			return must[skerryv1.ListQuotasResponse](t)(res, err).GetQuotas()[0].GetUsed().GetInstances() == 5
		})
	})
}

func TestADrainWaitsForInstancesAndStopsThemAtItsDeadline(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.run(instanceRunner("a", 5))
		secret, admin := k.token("agent", "ann"), k.as(k.token("admin", "root"))
		ann := k.instancesAs(secret)
		live, stopped := ann.start(&startRequest{IdempotencyKey: "live"}).GetId(), ann.stop(ann.start(&startRequest{}).GetId()).GetId()
		drain := func(deadlineS, waitMS uint32) *skerryv1.Runner {
			return must[skerryv1.DrainRunnerResponse](t)(admin.runners.DrainRunner(t.Context(),
				connect.NewRequest(&skerryv1.DrainRunnerRequest{Runner: "a", DeadlineS: &deadlineS, WaitMs: waitMS}))).GetRunner()
		}
		waittest.Until(k.t, "the drain has counted the instance", func() bool {
			r := drain(3600, 1500)
			if r.GetSchedule() != skerryv1.RunnerDraining {
				t.Fatalf("runner %v", r)
			}
			return r.GetDrain().GetInstances() == 1
		})
		_, err := ann.try(&startRequest{Runner: "a"})
		wantProblem(t, err, problem.RunnerDraining, "")
		wantProblem(t, ann.resume(stopped), problem.RunnerDraining, "")
		must[skerryv1.RunShellResponse](t)(k.as(secret).executions.RunShell(t.Context(), shellIn(live)))
		if err := ann.resume(live); err != nil || ann.start(&startRequest{IdempotencyKey: "live"}).GetId() != live {
			t.Errorf("a live instance: %v", err)
		}
		if r := drain(0, 30000); r.GetSchedule() != skerryv1.RunnerDrained || r.GetDrain().GetDetail() != "the deadline stopped 1 instances; no executions remain" {
			t.Errorf("runner %v", r)
		}
		if got := ann.get(live); got.GetState() != skerryv1.InstanceStopped || got.GetDetail() != "the runner is drained" {
			t.Errorf("instance %v", got)
		}
		_, err = admin.runners.RemoveRunner(t.Context(), connect.NewRequest(&skerryv1.RemoveRunnerRequest{Runner: "a"}))
		wantProblem(t, err, problem.RunnerInUse, "the only copy of instances")
		must[skerryv1.RemoveRunnerResponse](t)(admin.runners.RemoveRunner(t.Context(), connect.NewRequest(&skerryv1.RemoveRunnerRequest{Runner: "a", Force: true})))
		wantProblem(t, ann.resume(live), problem.NotFound, "its runner has left the cluster")
	})
}

func TestArchivingStopsInstancesOnARunnerThatWasDown(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		r := instanceRunner("a", 5)
		stop := k.run(r)
		token := k.token("admin", "root")
		archived, other := k.instancesAs(k.token("agent", "ann")).start(&startRequest{}), k.instancesAs(k.token("agent", "bob")).start(&startRequest{})
		stop()
		must[skerryv1.ArchiveAgentResponse](t)(k.as(token).agents.ArchiveAgent(t.Context(), connect.NewRequest(&skerryv1.ArchiveAgentRequest{Agent: "ann"})))
		waittest.Until(k.t, "the runner is down", func() bool { return k.links.Get("a") == nil })
		k.run(r)
		admin := k.instancesAs(token)
		waittest.Until(k.t, "the instance stops", func() bool { return admin.get(archived.GetId()).GetDetail() == "the agent was archived" })
		if got := admin.get(other.GetId()); got.GetState() != skerryv1.InstanceRunning {
			t.Errorf("another agent's instance: %v", got)
		}
	})
}

func TestConsoleListsAndStopsInstances(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.run(instanceRunner("a", 5))
		ann := k.instancesAs(k.token("agent", "ann"))
		id := ann.start(&startRequest{Spec: &skerryv1.InstanceSpec{Labels: map[string]string{"task": "<b>one</b>"}}}).GetId()
		browser := plainClient(t, false)
		get := signIn(t, browser, k.url, k.token("admin", "root"))
		for page, want := range map[string]string{"instances": "task=&lt;b&gt;one", "instances?runner=a": id, "runners/a": "1 of 5", "agents/ann": id} {
			waittest.Until(k.t, page+" shows "+want, func() bool {
				_, body := get(page)
				return strings.Contains(body, want)
			})
		}
		if _, body := signIn(t, plainClient(t, false), k.url, k.token("agent", "bob"))("instances"); strings.Contains(body, id) || !strings.Contains(body, "no instances") {
			t.Errorf("another agent sees %s", body)
		}
		for i, action := range []string{"stop", "delete"} {
			res, err := browser.PostForm(k.url+"/ui/instances/"+id+"/"+action, nil)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			if list := ann.list(&skerryv1.ListInstancesRequest{}).GetInstances(); len(list) != 1-i || i == 0 && list[0].GetState() != skerryv1.InstanceStopped {
				t.Errorf("after %s: %v", action, list)
			}
		}
	})
}
