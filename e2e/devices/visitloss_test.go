package devices

import (
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAWorkspaceReturnsHomeWhenTheVisitedRunnerLosesItsDisk(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann, token := s.agentWithToken("ann", "r1")
	ann.Sh(t, "mkfifo pipe")
	training := ann.Start(t, "echo unsaved > model; echo begun; sleep 600", onChips(1))
	s.Eventually("the command has written its file", func() bool { return ann.Get(t, training.Id).GetStdout().GetText() == "begun\n" })

	s.RestartAfter("r2", "mv r2 disk")
	s.awaitState(ann, training.Id, skerryv1.StateUnknown)
	s.awaitHome(ann)
	ws := s.workspace(ann)
	if ws.Runner != "r1" {
		t.Fatalf("the home has changed: %v", ws)
	}
	s.wantRun(ann, ann.Start(t, "test -p pipe && cat mine", devtest.Background()), "r1", "ann\n")
	s.awaitEntry(token, "workspace_restored", ws.Id, "they become readable in branch br")

	s.RestartAfter("r2", "mv r2 empty; mv disk r2")
	branches := devtest.Succeed(t, ann.Workspaces.ListBranches, &skerryv1.ListBranchesRequest{}).Branches
	if len(branches) != 1 || branches[0].State == skerryv1.BranchLost {
		t.Fatalf("the branches are %v", branches)
	}
	branch := &skerryv1.WorkspaceSelector{Branch: branches[0].Id}
	s.Eventually("the visited runner has committed the file to the branch", func() bool {
		return devtest.CallErr(ann.Files.ReadFile, &skerryv1.ReadFileRequest{Workspace: branch, Path: "model"}) == nil
	})
	s.wantRun(ann, ann.Start(t, "ls", devtest.Background()), "r1", "mine\npipe\n")
	s.wantRun(ann, ann.Start(t, "ls", onChips(1)), "r2", "mine\npipe\n")
	if text := ann.Cat(t, branch, "model"); text != "unsaved\n" {
		t.Errorf("the branch has %q", text)
	}
}

//skerry:test slow exempt=restarted: a coordinator that has restarted cannot know the queued command's id
func TestAnIDOutlivesItsHomesData(t *testing.T) {
	for name, newLeader := range map[string]bool{"same leader": false, "new leader": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "", chips(0, ""), chips(2, ""))
			ann, token := s.agentWithToken("ann", "r1")
			bob, _ := s.agentWithToken("bob", "r1")
			training, finish := s.train(ann)
			next := ann.Start(t, "cat model", onChips(1))
			ofBob, ws := s.stay(bob), s.workspace(ann)

			s.Crash("r1")
			if newLeader {
				s.Head.Kill()
				s.Head.Start()
				s.Up("r2")
			}
			s.OnHost("rm -rf r1")
			s.Nodes["r1"].Start()
			s.Up("r1")
			s.awaitEntry(token, "executions_lost", ws.Id, "returned without its data")
			if !newLeader {
				s.awaitEntry(token, "execution_end", next.Id, "lost before it started")
			}
			devtest.Refuse(t, ann.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: ofBob.Id}, problem.NotFound, "no execution")
			s.Cancel(bob.Client, ofBob.Id)
			s.awaitState(bob, ofBob.Id, skerryv1.StateCancelled)

			finish()
			s.awaitEntry(token, "execution_end", training.Id, "exit code 0")
			s.awaitHome(ann)
			s.wantRun(ann, training, "r2", "trained\n")
			devtest.WantTexts(t, ann.Log(t, training.Id, "stdout"), "trained")
			s.wantRun(ann, ann.Start(t, "cat model", devtest.Background()), "r1", "begun\ntrained\n")
		})
	}
}

func TestAListSaysThatACommandWasSentToARunnerThatIsDown(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	training, _ := s.train(ann)
	s.Crash("r2")
	listed := devtest.Succeed(t, ann.Executions.ListExecutions, &skerryv1.ListExecutionsRequest{AllowPartial: true}).Executions
	if e := listed[0]; e.Id != training.Id || !strings.Contains(e.WaitingFor, "r2, to which it was sent; it may already be running") {
		t.Errorf("the list has %v", e)
	}
}

//skerry:test slow
func TestTheInboxNamesTheCommandsWhoseResultsAreLost(t *testing.T) {
	t.Parallel()
	s, _ := withSmallHome(t)
	ann, token := s.agentWithToken("ann", "r1")
	saved := ann.Start(t, "echo 1 > saved", onChips(1))
	s.wantRun(ann, saved, "r2", "")
	s.Replicated(ann, s.workspace(ann).Id)
	tooLarge := ann.Start(t, "head -c 320M /dev/urandom > model", onChips(1))
	s.wantRun(ann, tooLarge, "r2", "")
	s.Eventually("the home has the record", func() bool {
		return slices.ContainsFunc(s.recordsAtHome("r1"), func(e *skerryv1.Execution) bool { return e.Id == tooLarge.Id })
	})
	ws := s.workspace(ann)

	// These records fill more than one page of a list.
	s.stay(s.agentOn("bob", "r1"))
	for range 205 {
		ann.Start(t, "true", onChips(1))
	}

	s.Crash("r2")
	removed := devtest.Succeed(t, s.CA.Runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "r2", Force: true})
	if len(removed.LostWorkspaces) > 0 || !strings.Contains(strings.Join(removed.Losses, "\n"), "return to their homes") {
		t.Errorf("the admin gets %v", removed)
	}
	s.awaitEntry(token, "workspace_restored", ws.Id, "are lost, even the results of commands that completed")
	s.awaitEntry(token, "workspace_restored", ws.Id, "if you need their files: "+tooLarge.Id)
}

func TestALostCommandNamesTheRunnerThatHadIt(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	training, _ := s.train(ann)
	s.Crash("r2")
	devtest.Succeed(t, s.CA.Runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "r2", Force: true})
	if e := s.awaitState(ann, training.Id, skerryv1.StateUnknown); e.Runner != "r2" {
		t.Errorf("the lost command is %v", e)
	}
}

// recordsAtHome lists the completed executions of all agents that a runner has.
func (s site) recordsAtHome(runner string) []*skerryv1.Execution {
	s.t.Helper()
	req := &skerryv1.ListExecutionsRequest{Everybody: true, Runner: runner, State: skerryv1.StateCompleted}
	return devtest.Succeed(s.t, s.CA.Executions.ListExecutions, req).Executions
}
