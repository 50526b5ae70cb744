package devices

import (
	"slices"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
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

//skerry:test slow
func TestAnInstanceGetsTheRevisionThatAVisitHasMade(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	client, token := s.Agent("ann")
	ann := &devtest.Mover{Client: client}
	ann.On(t, "r1", "true")
	keeper := s.Keeper("ann")
	env := keeper.MakeEnvironment(t)
	before := keeper.Wheel(env, "", "before", "1.0")
	x := s.Machines(t, token).Start(&skerryv1.InstanceSpec{EnvironmentId: env})
	latest := &skerryv1.ResumeInstanceRequest{InstanceId: x.ID, LatestEnvironment: true}
	job := s.stay(ann)
	devtest.Succeed(t, x.API().ResumeInstance, latest) // the home has the current revision

	during := keeper.Wheel(env, "", "during", "1.0")
	changed := devtest.Succeed(t, keeper.Env.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: during.Id}).Environment
	if !slices.Equal(changed.OutdatedInstances, []string{x.ID}) {
		t.Errorf("outdated after the change: %q", changed.OutdatedInstances)
	}
	rollBack := func(to *skerryv1.EnvironmentRevision) []string {
		request := &skerryv1.RollbackEnvironmentRequest{EnvironmentId: env, RevisionId: to.Id}
		return devtest.Succeed(t, keeper.Env.RollbackEnvironment, request).Environment.OutdatedInstances
	}
	if outdated := rollBack(before); len(outdated) > 0 {
		t.Errorf("outdated with its own revision: %q", outdated)
	}
	if outdated := rollBack(during); len(outdated) != 1 {
		t.Errorf("outdated with another revision: %q", outdated)
	}
	devtest.Refuse(t, x.API().ResumeInstance, latest, problem.WorkspaceBusy, "visiting")

	// The resume ends the visit when it is idle.
	x.Halt()
	s.Cancel(ann.Client, job.Id)
	ann.Wait(t, job.Id)
	devtest.Succeed(t, x.API().ResumeInstance, latest)
	x.Prints("python -c 'import during'", "")
}
