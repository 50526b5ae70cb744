package instances

import (
	"fmt"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI10OneGroupAtATimeExceedsAQuota(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	m := d.MachinesOf(t, "ann")
	d.CommandAs(d.Ready.Token, "quota", "set", "--agent", "ann", "--instances", "2")
	a, b := &skerryv1.InstanceSpec{Group: "a"}, &skerryv1.InstanceSpec{Group: "b"}
	refused := func(spec *skerryv1.InstanceSpec, reason string) {
		t.Helper()
		devtest.Refuse(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec, WaitMs: new(uint32(0))}, reason, "quota of 2 instances")
	}
	m.Start(a)
	database := m.Start(b)
	refused(&skerryv1.InstanceSpec{Group: "c"}, problem.QuotaExceeded)
	client := m.Start(a)
	refused(a, problem.QuotaExceeded)
	refused(b, problem.LimitExceeded)
	client.Halt()
	m.Start(&skerryv1.InstanceSpec{Join: database.ID})
}

func TestAPoolGrowsAndPrefersItsFreshPilot(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	ada := newTenant(s.Apart, "ada")
	pilot := func(left time.Duration) string {
		return s.Pilot("cpu", fmt.Sprintf("resources: {cpus: 1}\npilot: {expires: %q}\n", time.Now().Add(left).Format(time.RFC3339)))
	}
	start := &skerryv1.StartInstanceRequest{Runner: "cpu", Spec: &skerryv1.InstanceSpec{TimeoutS: 600}}
	pilot(30 * time.Minute)
	first := ada.instance(start)
	ada.instance(start)
	s.AwaitDemand("cpu", 0, 1)
	fresh := pilot(3 * time.Hour)
	s.Eventually("the fresh pilot is idle", func() bool { return s.Pool("cpu").GetPilots()[1].IdleSince != nil })
	s.AwaitDemand("cpu", 0, 0)
	for range 4 {
		if in := ada.instance(start); in.Runner != fresh {
			t.Errorf("started on the old pilot: %v", in)
		}
	}
	in := devtest.Succeed(t, ada.UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: first.Id, TimeoutS: 3600}).Instance
	if in.PilotEnds == nil || time.Until(in.Expires.AsTime()) > 30*time.Minute {
		t.Errorf("renewed beyond its pilot: %v", in)
	}
	ada.deleteAll()
}
