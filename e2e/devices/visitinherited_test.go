package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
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
