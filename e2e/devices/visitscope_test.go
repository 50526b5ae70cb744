package devices

import (
	"slices"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

//skerry:test slow
func TestAParentsTokenIsCheckedAgainstTheChildsHome(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	forHome, forVisited := s.tokenFor("parent", "r1"), s.tokenFor("parent", "r2")
	parent := &devtest.Mover{Client: s.Client(forHome), Tr: rpc.NewTransferServiceClient(s.Connection(forHome))}
	stranger := s.Client(forVisited)
	parent.On(t, "r1", "true")
	token := devtest.Succeed(t, s.CA.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "kid", Parent: "parent"}).Secret
	kid := &devtest.Mover{Client: s.Client(token)}
	kid.On(t, "r1", "echo kid > mine")
	job := s.stay(kid)
	box := s.Machines(t, token).Adopt(devtest.Succeed(t, s.Machines(t, token).API().StartInstance, &skerryv1.StartInstanceRequest{Runner: "r2", Spec: &skerryv1.InstanceSpec{}}).Instance.Id)
	box.AwaitState(skerryv1.InstanceRunning, "")
	inBox := kid.Start(t, "sleep 600", &skerryv1.RunOptions{Instance: box.ID, Background: true})
	s.awaitState(kid, inBox.Id, skerryv1.StateRunning)

	child := &skerryv1.WorkspaceSelector{Id: s.workspace(kid).Id}
	if got := parent.Cat(t, child, "mine"); got != "kid\n" {
		t.Errorf("the parent reads %q", got)
	}
	if got := parent.Get(t, job.Id); got.State != skerryv1.StateRunning {
		t.Errorf("the parent sees %v", got)
	}
	transfer := parent.Transfer(t, &skerryv1.StartTransferRequest{Source: child.Id, Target: parent.Workspace(t, "r1")}, "mine:theirs")
	if ended, _ := parent.Ended(t, transfer.Id); ended.State != skerryv1.StateCompleted {
		t.Errorf("the transfer: %v", ended)
	}
	devtest.Refuse(t, parent.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: inBox.Id}, problem.NotFound, "no such execution")
	devtest.Refuse(t, stranger.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: job.Id}, problem.NotFound, "no such execution")
	devtest.Refuse(t, stranger.Files.ReadFile, &skerryv1.ReadFileRequest{Workspace: child, Path: "mine"}, problem.NotFound, "no such workspace")

	cancel := func(token string) uint32 {
		t.Helper()
		return devtest.Succeed(t, rpc.NewWorkServiceClient(s.Connection(token)).CancelWork, &skerryv1.CancelWorkRequest{Agent: "kid"}).Cancelled
	}
	if n := cancel(forHome); n != 1 {
		t.Errorf("the token for the home has cancelled %d", n)
	}
	s.awaitState(kid, job.Id, skerryv1.StateCancelled)
	if got := kid.Get(t, inBox.Id); got.State != skerryv1.StateRunning {
		t.Errorf("the token for the home has ended a command of an instance on r2: %v", got)
	}

	job = s.stay(kid)
	if n := cancel(forVisited); n != 2 {
		t.Errorf("the token for the visited runner has cancelled %d", n)
	}
	box.AwaitState(skerryv1.InstanceStopped, "")
	if got := kid.Get(t, job.Id); got.State != skerryv1.StateRunning {
		t.Errorf("the token for the visited runner has ended the visitor's job: %v", got)
	}
}

//skerry:test slow
func TestATokenForTheHomeReachesItsVisitingWorkspaceButStartsNothingThere(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	ann := s.agentOn("ann", "r1")
	env := s.Keeper("ann").MakeEnvironment(t)
	job := s.stay(ann)
	token := s.tokenFor("ann", "r1")
	limited, stranger := &devtest.Mover{Client: s.Client(token)}, s.Client(s.tokenFor("ann", "r2"))
	environments := rpc.NewEnvironmentServiceClient(s.Connection(token))

	listed := devtest.Succeed(t, limited.Executions.ListExecutions, &skerryv1.ListExecutionsRequest{State: skerryv1.StateRunning}).Executions
	if !slices.ContainsFunc(listed, func(e *skerryv1.Execution) bool { return e.Id == job.Id }) {
		t.Errorf("the token for the home lists %v", listed)
	}
	if got := stranger.Listed(t, &skerryv1.ListExecutionsRequest{}); len(got) > 0 {
		t.Errorf("the token for the visited runner lists %v", got)
	}
	devtest.Succeed(t, environments.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: env})
	devtest.Refuse(t, environments.InstallPackages, &skerryv1.InstallPackagesRequest{EnvironmentId: env, Packages: []string{"any"}}, problem.WorkspaceBusy, "cannot start work")
	devtest.Refuse(t, environments.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "other", Language: "python"}, problem.WorkspaceBusy, "cannot start work")
	join := &skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{Join: job.Id, Background: true}}
	devtest.Refuse(t, limited.Executions.RunShell, join, problem.PermissionDenied, `does not allow runner "r2"`)

	waiting := limited.Start(t, "cat mine", &skerryv1.RunOptions{Concurrent: new(true), Background: true})
	s.Cancel(limited.Client, job.Id)
	s.wantRun(limited, waiting, "r1", "ann\n")
}

//skerry:test slow
func TestTheLeasesOfAVisitBelongToTheHome(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(2, ""))
	ann := s.agentOn("ann", "r1")
	job := s.stay(ann)
	forHome, forVisited := s.tokenFor("ann", "r1"), s.tokenFor("ann", "r2")
	devices := func(token string) []*skerryv1.Device {
		t.Helper()
		return devtest.Succeed(t, rpc.NewNPUServiceClient(s.Connection(token)).ListDevices, &skerryv1.ListDevicesRequest{}).Devices
	}
	if got := devices(forHome); len(got) != 1 || got[0].GetLease().GetExecutionId() != job.Id {
		t.Errorf("the token for the home sees %v", got)
	}
	if got := devices(forVisited); len(got) != 2 || got[0].Lease != nil || got[1].Lease != nil {
		t.Errorf("the token for the visited runner sees %v", got)
	}

	stranger := &devtest.Mover{Client: s.Client(forVisited)}
	devtest.Refuse(t, stranger.Executions.RunShell, &skerryv1.RunShellRequest{Command: "true"}, problem.WorkspaceBusy, "which it is visiting")
	s.Cancel(ann.Client, job.Id)
	s.awaitHome(ann)
	s.wantRun(stranger, stranger.Start(t, "ls", &skerryv1.RunOptions{}), "r2", "")
}
