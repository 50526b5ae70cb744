package instances

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAGroupStaysOnItsPilotAndEndsWithIt(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	ada := newTenant(s.Apart, "ada")
	member := &skerryv1.StartInstanceRequest{Runner: "cpu", Spec: &skerryv1.InstanceSpec{Group: "g"}}
	wantOn := func(pilot string) {
		t.Helper()
		if in := ada.instance(member); in.Runner != pilot {
			t.Errorf("started on %s, want %s", in.Runner, pilot)
		}
	}
	one := s.Pilot("cpu", "instances: {max: 2}\n")
	wantOn(one)
	two := s.Pilot("cpu", "")
	wantOn(one)
	devtest.Refuse(t, ada.StartInstance, &skerryv1.StartInstanceRequest{Runner: "cpu", Spec: member.Spec, WaitMs: new(uint32(0))}, problem.LimitExceeded, "(instances.max); retry later, or start all members in a new group")
	s.Retire(one)
	wantOn(two)
}

func TestADrainMovesNoMember(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	ada := newTenant(a, "ada")
	spec := &skerryv1.InstanceSpec{Group: "g"}
	in := ada.instance(&skerryv1.StartInstanceRequest{Runner: "one", Spec: spec})
	a.Refuses(in.Id+" has not moved: it is in a group", "runner", "drain", "one", "--migrate", "--deadline", "0s")
	devtest.Refuse(t, ada.StartInstance, &skerryv1.StartInstanceRequest{Spec: spec}, problem.RunnerDraining, `group "g" is on runner "one"`)
}
