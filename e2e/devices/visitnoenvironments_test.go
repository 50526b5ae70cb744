package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test slow
func TestCallsSayThatEnvironmentsAreOff(t *testing.T) {
	s := newSite(t, "", chips(0, "")+"environments: {enabled: false}\n", chips(1, "")+noIndex)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	const off = `runner "r1" keeps no environments: they are turned off`
	devtest.Refuse(t, ann.Env.ListEnvironments, &skerryv1.ListEnvironmentsRequest{}, problem.Unsupported, off)
	devtest.Refuse(t, ann.Env.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: "science"}, problem.Unsupported, off)
	s.wantRefusal(mover, &skerryv1.RunOptions{EnvironmentId: "science"}, off)

	// The search for a name skips such a runner.
	bob := s.Keeper("bob")
	s.agentOn("bob", "r2").On(t, "r1", "true")
	devtest.Refuse(t, bob.Env.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: "science"}, problem.NotFound, "no such environment")

	s.stay(mover)
	devtest.Refuse(t, ann.Env.ListEnvironments, &skerryv1.ListEnvironmentsRequest{}, problem.Unsupported, off)
}
