package pools

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAgentsTakeTurnsInAPool(t *testing.T) {
	t.Parallel()
	spec := devtest.CPUPool()
	spec.MaxPilots = 1
	s := devtest.NewPoolSite(t, spec)
	ada, bob := s.Mover("ada"), s.Mover("bob")
	var many []*skerryv1.Execution
	for range 8 {
		many = append(many, ada.Start(t, "true", devtest.Background()))
	}
	one := bob.Start(t, "true", devtest.Background())
	s.Eventually("it is second in the queue", func() bool { return bob.Get(t, one.Id).WaitPosition == 2 })
	s.Pilot("cpu", "slots: 1\n")
	began := bob.Wait(t, one.Id).Times.Started.AsTime()
	if third := ada.Wait(t, many[2].Id).Times.Started.AsTime(); third.Before(began) {
		t.Errorf("the other agent's command began at %v, after the third of eight at %v", began, third)
	}
	ada.Wait(t, many[7].Id)
}
