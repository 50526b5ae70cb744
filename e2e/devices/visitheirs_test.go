package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// withHeir gives an agent on r1 an inherited environment, and a child there that has the file "mine".
func (s site) withHeir(parent *devtest.Keeper) (child *devtest.Mover, env string) {
	s.t.Helper()
	made := devtest.Succeed(s.t, parent.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Runner: "r1", Name: "inherited.e", Language: "python"})
	parent.Ended(made.Revision)
	child = &devtest.Mover{Client: s.Client(devtest.Succeed(s.t, parent.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "kid"}).Secret)}
	child.On(s.t, "r1", "echo kid > mine")
	return child, made.Environment.Id
}

//skerry:test slow
func TestAChildDoesNotFollowItsParentsEnvironment(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	kid, env := s.withHeir(ann)
	job := s.stay(mover)
	s.wantRun(kid, kid.Start(t, "cat mine", &skerryv1.RunOptions{EnvironmentId: env}), "r1", "kid\n")
	s.wantRun(kid, kid.Start(t, "cat mine", &skerryv1.RunOptions{EnvironmentId: env, Runner: "r1"}), "r1", "kid\n")

	changed := ann.Wheel(env, "", "during", "1.0")
	if _, err := kid.TryShell(t, "true", &skerryv1.RunOptions{EnvironmentId: env}); problem.Of(err).GetReason() != problem.WorkspaceBusy {
		t.Errorf("with an outdated copy at home: %v", err)
	}
	s.endVisit(mover, job)
	e := kid.Wait(t, kid.Start(t, "cat mine", &skerryv1.RunOptions{EnvironmentId: env}).Id)
	if e.GetStdout().GetText() != "kid\n" || e.GetEnvironment().GetRevisionId() != changed.Id {
		t.Errorf("after the visit: %v", e)
	}
}

//skerry:test slow
func TestAChildsCommandThatWaitsKeepsItsRevision(t *testing.T) {
	s := newSite(t, "", chips(1, "")+noIndex, chips(1, "")+noIndex)
	s.agentOn("ann", "r1")
	ann := s.Keeper("ann")
	kid, env := s.withHeir(ann)
	submitted := ann.Wheel(env, "", "first", "1.0")
	release := s.hold("r1", 1)
	e := kid.Start(t, "true", &skerryv1.RunOptions{Npu: 1, EnvironmentId: env, Background: true})
	ann.Wheel(env, "", "second", "1.0")
	release()
	if e = kid.Wait(t, e.Id); e.State != skerryv1.StateCompleted || e.GetEnvironment().GetRevisionId() != submitted.Id {
		t.Errorf("want the revision %s, got %v", submitted.Id, e)
	}
}

// wantEnvironmentRefusal wants a command in an environment to be refused, and to leave its agent with one workspace.
func (s site) wantEnvironmentRefusal(m *devtest.Mover, env, reason string) {
	s.t.Helper()
	if e, err := m.TryShell(s.t, "true", &skerryv1.RunOptions{EnvironmentId: env}); problem.Of(err).GetReason() != reason {
		s.t.Errorf("want %s, got %v and %v", reason, e, err)
	}
	if all := devtest.Succeed(s.t, m.Workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{}).Workspaces; len(all) != 1 {
		s.t.Errorf("the workspaces: %v", all)
	}
}

//skerry:test slow
func TestAChildWaitsForWhatItsParentMakesOnAVisit(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	kid, env := s.withHeir(ann)
	token := devtest.Succeed(t, ann.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "kid"}).Secret
	x := s.Machines(t, token).Start(&skerryv1.InstanceSpec{EnvironmentId: env})
	job := s.stay(mover)

	made := devtest.Succeed(t, ann.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "inherited.new", Language: "python"})
	ann.Ended(made.Revision)
	s.wantEnvironmentRefusal(kid, made.Environment.Id, problem.WorkspaceBusy)
	changed := ann.Wheel(env, "", "during", "1.0")
	err := devtest.CallErr(x.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: x.ID, LatestEnvironment: true})
	if problem.Of(err).GetReason() != problem.WorkspaceBusy {
		t.Errorf("a resume with an outdated copy at home: %v", err)
	}

	s.Cancel(mover.Client, job.Id)
	var e *skerryv1.Execution
	s.Eventually("the child's command is accepted", func() bool {
		e, err = kid.TryShell(t, "true", &skerryv1.RunOptions{EnvironmentId: env})
		return !problem.Of(err).GetRetryable()
	})
	if e.GetEnvironment().GetRevisionId() != changed.Id {
		t.Errorf("during the return: %v, %v", e, err)
	}
	s.wantRun(kid, kid.Start(t, "cat mine", &skerryv1.RunOptions{EnvironmentId: made.Environment.Id}), "r1", "kid\n")
}

//skerry:test slow
func TestAVisitsCopyRevivesNoDeletedEnvironment(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex, chips(1, "pick: me")+noIndex)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	kid, fromHome := s.withHeir(ann)
	remove := func(env string) {
		devtest.Succeed(t, ann.Env.DeleteEnvironment, &skerryv1.DeleteEnvironmentRequest{EnvironmentId: env})
	}
	wantGone := func(env string) {
		t.Helper()
		s.wantEnvironmentRefusal(mover, env, problem.NotFound)
		s.wantEnvironmentRefusal(kid, env, problem.NotFound)
	}
	release := s.hold("r3", 1)
	job := s.stay(mover)
	made := devtest.Succeed(t, ann.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "inherited.new", Language: "python"})
	ann.Ended(made.Revision)
	remove(fromHome)
	wantGone(fromHome)
	s.endVisit(mover, job)
	wantGone(fromHome)

	remove(made.Environment.Id)
	boss := &devtest.Mover{Client: s.Client(devtest.Succeed(t, s.CA.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "boss", Role: skerryv1.RoleAdmin}).Secret)}
	release()
	s.wantRun(mover, mover.Start(t, "true", &skerryv1.RunOptions{Npu: 1, RunnerSelector: []string{"pick=me"}}), "r3", "")
	s.awaitHome(mover)
	wantGone(made.Environment.Id)
	if e, err := boss.TryShell(t, "true", &skerryv1.RunOptions{EnvironmentId: made.Environment.Id}); problem.Of(err).GetReason() != problem.NotFound {
		t.Errorf("an admin's command: %v, %v", e, err)
	}
	if err := devtest.CallErr(ann.Env.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: made.Revision.Id}); problem.Of(err).GetReason() != problem.NotFound {
		t.Errorf("its revision: %v", err)
	}
}

//skerry:test slow
func TestAVisitingChildGetsARecipeWithItsParentsEnvironment(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	s.agentOn("ann", "r1")
	ann := s.Keeper("ann")
	kid, env := s.withHeir(ann)
	token := devtest.Succeed(t, ann.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "kid"}).Secret
	s.wantRun(kid, kid.Start(t, "echo 1 > result", &skerryv1.RunOptions{EnvironmentId: env}), "r1", "")
	s.stay(kid)
	artifacts := rpc.NewArtifactServiceClient(s.Connection(token))
	declared := devtest.Succeed(t, artifacts.DeclareArtifacts, &skerryv1.DeclareArtifactsRequest{Paths: []string{"result"}}).Results[0]
	if state := declared.GetArtifact().GetLatest().GetRecipe().GetState(); state == "" || state == "none" {
		t.Errorf("declared: %v", declared)
	}
}

//skerry:test slow
func TestAVisitRevivesNoEnvironmentOnAFormerHome(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex, chips(0, "")+noIndex)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	kid, env := s.withHeir(ann)
	s.MustReassign(s.workspace(mover).Id, "r3", false)
	mover.On(t, "r3", "true")
	s.wantEnvironmentRefusal(kid, env, problem.InvalidArgument) // its files are still on r1
	later := devtest.Succeed(t, ann.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "inherited.later", Language: "python"})
	ann.Ended(later.Revision)
	s.wantEnvironmentRefusal(kid, later.Environment.Id, problem.InvalidArgument)
	revision := devtest.Succeed(t, ann.Env.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: env}).Environment.Head
	devtest.Succeed(t, ann.Env.DeleteEnvironment, &skerryv1.DeleteEnvironmentRequest{EnvironmentId: env})
	s.endVisit(mover, s.stay(mover))
	s.wantEnvironmentRefusal(mover, env, problem.NotFound)
	s.wantEnvironmentRefusal(kid, env, problem.NotFound)
	devtest.Refuse(t, ann.Env.PinRevision, &skerryv1.PinRevisionRequest{RevisionId: revision, Pinned: true}, problem.NotFound, "no such revision")
	keyed := &skerryv1.CreateEnvironmentRequest{Name: "copy", Base: env, IdempotencyKey: "once"}
	devtest.Refuse(t, ann.Env.CreateEnvironment, keyed, problem.NotFound, "no such environment")
}

//skerry:test slow
func TestAnAdminsChangeOutlastsTheOwnersReturn(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	env := ann.MakeEnvironment(t)
	job := s.stay(mover)
	revision := ann.Wheel(env, "", "during", "1.0").Id
	mover.Prints(t, devtest.Beside(), "head -c 64M /dev/urandom > big", "") // so that the return takes a while
	s.Cancel(mover.Client, job.Id)
	s.Eventually("the return has begun", func() bool { return s.workspace(mover).Visiting == "" })
	admin := rpc.NewEnvironmentServiceClient(s.Connection(s.Ready.Token))
	s.Eventually("the environment is deleted", func() bool {
		return devtest.CallErr(admin.DeleteEnvironment, &skerryv1.DeleteEnvironmentRequest{EnvironmentId: env}) == nil
	})

	s.awaitHome(mover)
	s.wantEnvironmentRefusal(mover, env, problem.NotFound)
	if err := devtest.CallErr(ann.Env.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: revision}); problem.Of(err).GetReason() != problem.NotFound {
		t.Errorf("its revision: %v", err)
	}
}

//skerry:test slow
func TestAVisitToAFormerHomeRevivesNoEnvironment(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	mover, ann := s.agentOn("ann", "r2"), s.Keeper("ann")
	env := ann.MakeEnvironment(t)
	s.MustReassign(s.workspace(mover).Id, "r1", false)
	mover.On(t, "r1", "true")
	devtest.Succeed(t, ann.Env.DeleteEnvironment, &skerryv1.DeleteEnvironmentRequest{EnvironmentId: env})
	s.stay(mover)
	s.wantEnvironmentRefusal(mover, env, problem.NotFound)
}
