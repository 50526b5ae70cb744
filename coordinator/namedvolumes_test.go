package coordinator

import (
	"strings"
	"sync"
	"testing"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func withVolumes(group, runner string, names ...string) *startRequest {
	req := memberOf(group, runner)
	for _, name := range names {
		req.Spec.Mounts = append(req.Spec.Mounts, &skerryv1.InstanceMount{NamedVolume: name, Path: "/" + name})
	}
	return req
}

func TestConcurrentFirstMountsShareARunnerWithoutRaft(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		for _, name := range []string{"a", "b", "c"} {
			k.run(instanceRunner(name, 100))
		}
		ann := k.instancesAs(k.token("agent", "ann"))
		before := k.settledIndex()
		var starts sync.WaitGroup
		for range 6 {
			for _, req := range []*startRequest{withVolumes("", "", "v", "w"), withVolumes("g", "", "w", "v"), withVolumes("", "", "w", "w")} {
				starts.Go(func() {
					if _, err := ann.try(req); err != nil {
						t.Error(err)
					}
				})
			}
		}
		starts.Wait()
		on := map[string]int{}
		for _, i := range ann.list(&skerryv1.ListInstancesRequest{}).GetInstances() {
			on[i.GetRunner()]++
		}
		if after := k.node.Raft.LastIndex(); len(on) != 1 || after != before {
			t.Errorf("they are on %v, and the index went from %d to %d", on, before, after)
		}
	})
}

func TestANamedVolumeKeepsItsRunnerAcrossLeaders(t *testing.T) {
	virtual(t, func(t *testing.T) {
		dir := t.TempDir()
		k := startWith(t, testConfig(dir))
		a, b := instanceRunner("a", 5), instanceRunner("b", 50)
		stopA, stopB := k.run(a), k.run(b)
		secret := k.token("agent", "ann")
		ann := k.instancesAs(secret)
		refused := func(req *startRequest, reason, text string) {
			t.Helper()
			_, err := ann.try(req)
			wantProblem(t, err, reason, text)
		}
		ann.start(withVolumes("", "a", "v"))
		ann.start(withVolumes("g", "b", "w"))
		refused(withVolumes("g", "", "v"), problem.NoRunner, `named volume "v" is on runner "a", but group "g" is on runner "b"`)
		refused(withVolumes("", "", "new", "v", "w"), problem.NoRunner, `named volume "w" is on runner "b", but named volume "v" is on runner "a"`)
		refused(withVolumes("", "b", "v"), problem.InvalidArgument, `named volume "v" is on runner "a"`)
		waittest.Until(k.t, "a has reported the volume", func() bool { return k.links.Census("a").HasNamedVolume("ann", "v") })
		stopA()
		waittest.Until(k.t, "a is disconnected", func() bool { return k.links.Get("a") == nil })
		refused(withVolumes("", "", "v"), problem.RunnerUnreachable, `named volume "v" is on runner "a"`)
		ann.wantOn("b", withVolumes("", "", "new"))
		stopB()
		k.stop()

		k = startWith(t, testConfig(dir))
		k.run(b)
		ann = k.instancesAs(secret)
		refused(withVolumes("", "", "v"), problem.RunnerUnreachable, `may have named volume "v"`)
		if _, body := k.post(rpc.NamedVolumeServiceDeleteNamedVolumeProcedure, secret, `{"name":"v"}`); !strings.Contains(body, problem.RunnerUnreachable) {
			t.Errorf("the deletion returned %s", body)
		}
		k.run(a)
		ann.wantOn("a", withVolumes("", "", "v"))
	})
}
