package devices

import (
	"slices"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const noIndex = "environments: {offline: true}\n"

func TestAnEnvironmentChangesDuringAVisitAsAtHome(t *testing.T) {
	// No step of a change can write its files within the limit of r2.
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex+"limits: {file_bytes: 64}\n")
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	s.stay(mover)

	env := ann.MakeEnvironment(t)
	ann.Wheel(env, "", "during", "1.0")
	copied := devtest.Succeed(t, ann.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "copy", Base: "science"})
	ann.Ended(copied.Revision)

	described := devtest.Succeed(t, ann.Env.ListEnvironments, &skerryv1.ListEnvironmentsRequest{}).Environments
	if len(described) != 2 {
		t.Errorf("its environments: %v", described)
	}
	history := devtest.Succeed(t, ann.Env.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: env})
	for _, e := range append(described, copied.Environment, history.Environment) {
		if e.Runner != "r1" {
			t.Errorf("%s names the runner %s, which selects another workspace", e.Name, e.Runner)
		}
	}
	devtest.Refuse(t, ann.Env.ShipEnvironment, &skerryv1.ShipEnvironmentRequest{EnvironmentId: env, Runner: "r1"}, problem.InvalidArgument, `on runner "r1" already`)
}

func TestAVisitKeepsTheHomesSharedEnvironments(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	admin := &devtest.Keeper{Client: s.CA, T: t, Env: rpc.NewEnvironmentServiceClient(s.Connection(s.Ready.Token))}
	for _, runner := range []string{"r1", "r2"} {
		request := &skerryv1.CreateEnvironmentRequest{Runner: runner, Name: "base-" + runner, Language: "python", Shared: true}
		admin.Ended(devtest.Succeed(t, admin.Env.CreateEnvironment, request).Revision)
	}
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	job := s.stay(mover)
	var names []string
	for _, e := range devtest.Succeed(t, ann.Env.ListEnvironments, &skerryv1.ListEnvironmentsRequest{}).Environments {
		names = append(names, e.Name)
	}
	if !slices.Equal(names, []string{"base-r1"}) {
		t.Errorf("during the visit, the agent sees %q", names)
	}

	s.wantRefusal(mover, &skerryv1.RunOptions{Join: job.Id, EnvironmentId: "base-r1"}, `options.environmentId: stays on runner "r1", but the joined execution is visiting runner "r2"`)

	// The workspace stays for a few seconds after each job, and the calls end the visit.
	s.Cancel(mover.Client, job.Id)
	mover.Wait(t, job.Id)
	copied := devtest.Succeed(t, ann.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "copy", Base: "base-r1"})
	ann.Ended(copied.Revision)
	s.wantRun(mover, ann.Start(t, "python -c 'print(1)'", &skerryv1.RunOptions{Npu: 1, EnvironmentId: "copy"}), "r2", "1\n")
	shipped := devtest.Succeed(t, ann.Env.ShipEnvironment, &skerryv1.ShipEnvironmentRequest{EnvironmentId: "copy", Runner: "r2"})
	ann.Ended(shipped.Revision)
	if shipped.Environment.Runner != "r2" || shipped.Environment.Id == copied.Environment.Id {
		t.Errorf("shipped to the visited runner: %v", shipped.Environment)
	}
}

//skerry:test slow
func TestABaseOfTheVisitedRunnerIsNotPartOfTheVisitor(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	admin := &devtest.Keeper{Client: s.CA, T: t, Env: rpc.NewEnvironmentServiceClient(s.Connection(s.Ready.Token))}
	base := devtest.Succeed(t, admin.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Runner: "r2", Name: "base", Language: "python", Shared: true})
	admin.Ended(base.Revision)
	id := base.Environment.Id

	// Each call comes while the workspace is on r2, and must do what it would do after the return.
	ann := s.agentOn("ann", "r1")
	s.wantRun(ann, ann.Start(t, "true", onChips(1)), "r2", "")
	devtest.Refuse(t, ann.Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{Runner: "r1", EnvironmentId: id}},
		problem.InvalidArgument, `the environment is on runner "r2"`)
	s.wantRun(ann, ann.Start(t, "ls", &skerryv1.RunOptions{EnvironmentId: id}), "r2", "")

	bob, keeper := s.agentOn("bob", "r1"), s.Keeper("bob")
	job := s.stay(bob)
	devtest.Refuse(t, keeper.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "copy", Base: id, Runner: "r1"}, problem.NotFound, "no such environment")
	shipped := devtest.Succeed(t, keeper.Env.ShipEnvironment, &skerryv1.ShipEnvironmentRequest{EnvironmentId: id, Runner: "r1", Name: "shipped"})
	keeper.Ended(shipped.Revision)
	s.endVisit(bob, job)
	s.wantRun(bob, bob.Start(t, "cat mine", &skerryv1.RunOptions{EnvironmentId: "shipped"}), "r1", "bob\n")

	s.wantRun(bob, bob.Start(t, "true", onChips(1)), "r2", "")
	if copied := devtest.Succeed(t, keeper.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "copy", Base: id}); copied.Environment.Runner != "r2" {
		t.Errorf("the copy: %v", copied.Environment)
	}
}
