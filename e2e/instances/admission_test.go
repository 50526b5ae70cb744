package instances

import (
	"fmt"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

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
