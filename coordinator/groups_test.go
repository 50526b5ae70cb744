package coordinator

import (
	"fmt"
	"sync"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func memberOf(group, runner string) *startRequest {
	return &startRequest{Runner: runner, Spec: &skerryv1.InstanceSpec{Group: group}}
}

func (a instanceAPI) wantOn(runner string, req *startRequest) *skerryv1.Instance {
	a.t.Helper()
	instance := a.start(req)
	if instance.GetRunner() != runner {
		a.t.Errorf("%v started on %s, want %s", req, instance.GetRunner(), runner)
	}
	return instance
}

func TestConcurrentMembersStartTogetherWithoutRaft(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		for _, name := range []string{"a", "b", "c"} {
			k.run(instanceRunner(name, 100))
		}
		ann := k.instancesAs(k.token("agent", "ann"))
		before := k.settledIndex()
		var starts sync.WaitGroup
		for i := range 24 {
			starts.Go(func() {
				if _, err := ann.try(memberOf(fmt.Sprint(i%3), "")); err != nil {
					t.Error(err)
				}
			})
		}
		starts.Wait()
		for group := range 3 {
			on := map[string]int{}
			list := ann.list(&skerryv1.ListInstancesRequest{Group: fmt.Sprint(group)})
			for _, i := range list.GetInstances() {
				on[i.GetRunner()]++
			}
			if len(on) != 1 || list.GetTotal() != 8 {
				t.Errorf("group %d is on %v", group, on)
			}
		}
		if after := k.node.Raft.LastIndex(); after != before {
			t.Errorf("the index went from %d to %d", before, after)
		}
	})
}

func TestAGroupIsNotSplit(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.run(instanceRunner("a", 3))
		k.run(instanceRunner("b", 50))
		ann, ben := k.instancesAs(k.token("agent", "ann")), k.instancesAs(k.token("agent", "ben"))
		refused := func(api instanceAPI, req *startRequest, reason, text string) {
			t.Helper()
			_, err := api.try(req)
			wantProblem(t, err, reason, text)
		}
		ben.wantOn("b", memberOf("g", "")) // it could not grow on a
		first := ann.wantOn("a", &startRequest{Runner: "a", Spec: &skerryv1.InstanceSpec{Group: "g", Aliases: []string{"db"}, Hostname: "db"}})
		refused(ann, memberOf("g", "b"), problem.InvalidArgument, `runner: group "g" is on runner "a"`)
		refused(ann, &startRequest{RunnerSelector: []string{"zone=b"}, Spec: first.GetSpec()}, problem.NoRunner, `group "g" is on runner "a"`)
		ann.start(&startRequest{Runner: "b", Spec: &skerryv1.InstanceSpec{Workspace: true}})
		refused(ann, &startRequest{Spec: &skerryv1.InstanceSpec{Group: "g", Workspace: true}}, problem.NoRunner, `to mount is on runner "b"`)
		ben.wantOn("b", &startRequest{Spec: &skerryv1.InstanceSpec{Group: "g", Workspace: true}})
		narrow, _, err := k.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "ann", Runners: []string{"b"}})
		if err != nil {
			t.Fatal(err)
		}
		refused(k.instancesAs(narrow), memberOf("g", ""), problem.PermissionDenied, "the token does not allow")

		fork := must[skerryv1.ForkInstanceResponse](t)(ann.ForkInstance(t.Context(), connect.NewRequest(&skerryv1.ForkInstanceRequest{InstanceId: first.GetId()}))).GetInstances()[0]
		if spec := fork.GetSpec(); fork.GetRunner() != "a" || spec.GetGroup() != "g" || len(spec.GetAliases()) > 0 || spec.GetHostname() != "" {
			t.Errorf("the fork is %v", fork)
		}
		join := &skerryv1.InstanceSpec{Join: first.GetId()}
		refused(ann, &startRequest{Runner: "b", Spec: join}, problem.InvalidArgument, `the instance to join is on runner "a"`)
		ann.wantOn("a", &startRequest{Spec: join})
		refused(ann, memberOf("g", ""), problem.LimitExceeded, "the runner is full")

		ann.stop(first.GetId())
		ann.stop(fork.GetId())
		k.post(rpc.RunnerServiceCordonRunnerProcedure, k.token("admin", "root"), `{"runner":"a"}`)
		refused(ann, memberOf("g", ""), problem.RunnerCordoned, "start all members in a new group")
		for _, i := range []*skerryv1.Instance{first, fork} {
			must[skerryv1.DeleteInstanceResponse](t)(ann.DeleteInstance(t.Context(), connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: i.GetId()})))
		}
		ann.wantOn("b", memberOf("g", ""))
	})
}

func TestAGroupWaitsForItsRunnerAcrossLeaders(t *testing.T) {
	virtual(t, func(t *testing.T) {
		dir := t.TempDir()
		k := startWith(t, testConfig(dir))
		a, b := instanceRunner("a", 5), instanceRunner("b", 50)
		stopA, stopB := k.run(a), k.run(b)
		secret := k.token("agent", "ann")
		ann := k.instancesAs(secret)
		ann.start(memberOf("g", "a"))
		waittest.Until(k.t, "a has reported the group", func() bool { return k.links.Census("a").HasGroup("ann", "g") })
		stopA()
		waittest.Until(k.t, "a is disconnected", func() bool { return k.links.Get("a") == nil })
		_, err := ann.try(memberOf("g", ""))
		wantProblem(t, err, problem.RunnerUnreachable, `group "g" is on runner "a"`)
		ann.wantOn("b", memberOf("other", ""))
		stopB()
		k.stop()

		k = startWith(t, testConfig(dir))
		k.run(b)
		ann = k.instancesAs(secret)
		_, err = ann.try(memberOf("g", ""))
		wantProblem(t, err, problem.RunnerUnreachable, `runner "a" is unreachable and may have members`)
		ann.wantOn("b", memberOf("other", ""))
		k.run(a)
		ann.wantOn("a", memberOf("g", ""))
	})
}

func TestNewSpecFieldsAvoidRunnersThatLackThem(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		old, proxied := instanceRunner("old", 100), instanceRunner("proxied", 100)
		old.APILevel, proxied.Instances.ProxyOnly = 4, "veth is missing"
		k.run(old)
		ann := k.instancesAs(k.token("agent", "ann"))
		plain := ann.start(&startRequest{Spec: &skerryv1.InstanceSpec{Memory: "1G", TimeoutS: 60}})
		specs := map[string]*skerryv1.InstanceSpec{"group": {Group: "0"}, "aliases": {Aliases: []string{"a"}}, "hostname": {Hostname: "0"}, "hosts": {Hosts: []string{"a=::1"}},
			"mounts": withVolumes("", "", "v").GetSpec(), "join": {Join: plain.GetId()}, "scratch": {Scratch: []string{"/a"}}, "main": {Main: &skerryv1.MainProcess{}}, "healthCheck": {HealthCheck: &skerryv1.HealthCheck{}}}
		for field, spec := range specs {
			_, err := ann.try(&startRequest{Spec: spec, IdempotencyKey: field})
			wantProblem(t, err, problem.Unsupported, "spec."+field+`: runner "old" is too old`)
		}
		k.run(instanceRunner("recent", 100))
		delete(specs, "join")
		for field, spec := range specs {
			ann.wantOn("recent", &startRequest{Spec: spec, IdempotencyKey: field})
		}
		ann.wantOn("recent", &startRequest{WaitHealthy: true})
		k.run(proxied)
		ann.wantOn("recent", memberOf("g", ""))
		k.instancesAs(k.token("admin", "root")).wantOn("recent", &startRequest{Spec: &skerryv1.InstanceSpec{HostPorts: []uint32{8000}}})
		if list := ann.list(&skerryv1.ListInstancesRequest{Group: "g"}); list.GetTotal() != 1 {
			t.Errorf("listed %v", list)
		}
	})
}
