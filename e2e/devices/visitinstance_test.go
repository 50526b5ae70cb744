package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAStoppedInstanceResumesAfterAVisit(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	client, token := s.Agent("ann")
	ann := &devtest.Mover{Client: client}
	ann.On(t, "r1", "echo before > log")
	x := s.Machines(t, token).Start(&skerryv1.InstanceSpec{Workspace: true})
	x.Halt()

	// The resume ends the visit.
	s.wantRun(ann, ann.Start(t, "echo visit >> log", onChips(1)), "r2", "")
	x.Resume()
	x.Prints("echo instance >> /workspace/log; cat /workspace/log", "before\nvisit\ninstance\n")

	// A new daemon finds the running instance in the workspace that has returned.
	s.RestartAfter("r1", "true")
	x.Prints("echo restarted >> /workspace/log", "")
	x.Halt()
	const log = "before\nvisit\ninstance\nrestarted\n"
	s.wantRun(ann, ann.Start(t, "cat log", onChips(1)), "r2", log)

	// It also finds a stopped one.
	s.awaitHome(ann)
	s.RestartAfter("r1", "true")
	x.Resume()
	x.Prints("cat /workspace/log", log)
}

func TestAnInstanceKeepsItsEnvironmentThroughAVisit(t *testing.T) {
	const offline = "environments: {offline: true}\n"
	s := newSite(t, "", chips(0, "")+offline, chips(1, "")+offline)
	client, token := s.Agent("ann")
	ann := &devtest.Mover{Client: client}
	ann.On(t, "r1", "true")
	keeper := s.Keeper("ann")
	env := keeper.MakeEnvironment(t)
	keeper.Wheel(env, "", "before", "1.0")
	x := s.Machines(t, token).Start(&skerryv1.InstanceSpec{EnvironmentId: env})
	const use = "python -c 'import before'"

	s.wantRun(ann, ann.Start(t, "true", onChips(1)), "r2", "")
	x.Prints(use, "")
	s.awaitHome(ann)
	x.Prints(use, "")

	x.Halt()
	s.wantRun(ann, ann.Start(t, "true", onChips(1)), "r2", "")
	x.Resume()
	x.Prints(use, "")
}
