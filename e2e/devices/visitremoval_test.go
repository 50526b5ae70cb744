package devices

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// awaitEntry waits for an inbox entry, and returns all entries.
func (s site) awaitEntry(token, kind, id, text string) (entries []*skerryv1.InboxEntry) {
	s.t.Helper()
	s.Eventually("the inbox has "+kind+" of "+id+": "+text, func() bool {
		entries = devtest.Succeed(s.t, s.Inbox(token).ReadInbox, &skerryv1.ReadInboxRequest{}).Entries
		return slices.ContainsFunc(entries, func(e *skerryv1.InboxEntry) bool {
			return e.Kind == kind && e.Id == id && strings.Contains(e.Text, text)
		})
	})
	return entries
}

func (s site) agentWithToken(name, runner string) (*devtest.Mover, string) {
	s.t.Helper()
	client, token := s.Agent(name)
	m := &devtest.Mover{Client: client}
	m.On(s.t, runner, "echo "+name+" > mine")
	return m, token
}

func TestAnIDOutlivesItsHome(t *testing.T) {
	for name, newLeader := range map[string]bool{"same leader": false, "new leader": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "", chips(0, ""), chips(3, ""))
			ann, token := s.agentWithToken("ann", "r1")
			bob, _ := s.agentWithToken("bob", "r1")
			cy, cyToken := s.agentWithToken("cy", "r1")
			dee, deeToken := s.agentWithToken("dee", "r1")
			training, finish := s.train(ann)
			next := ann.Start(t, "cat model", onChips(1))
			ofBob, ofCy, ofDee := s.stay(bob), s.stay(cy), s.workspace(dee)
			ws := s.workspace(ann)

			s.Crash("r1")
			if newLeader {
				s.Head.Kill()
				s.Head.Start()
				s.Up("r2")
			}
			s.awaitState(ann, training.Id, skerryv1.StateRunning)
			s.Cancel(s.CA, ofCy.Id)
			s.awaitEntry(cyToken, "execution_end", ofCy.Id, "cancelled")

			devtest.Succeed(t, s.CA.Runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "r1", Force: true})
			s.awaitEntry(deeToken, "workspace_lost", ofDee.Id, "r1 was removed")
			// A coordinator that has restarted since r1 failed cannot know the queued command's id.
			s.Eventually("the inbox reports the queued command", func() bool {
				entries := devtest.Succeed(t, s.Inbox(token).ReadInbox, &skerryv1.ReadInboxRequest{}).Entries
				return slices.ContainsFunc(entries, func(e *skerryv1.InboxEntry) bool {
					byID := e.Kind == "execution_end" && e.Id == next.Id && strings.Contains(e.Text, "lost")
					return byID || e.Kind == "executions_lost" && e.Id == ws.Id
				})
			})
			devtest.Refuse(t, ann.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: next.Id}, problem.NotFound, "has left the cluster")
			devtest.Refuse(t, ann.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: ofBob.Id}, problem.NotFound, "has left the cluster")

			s.Cancel(bob.Client, ofBob.Id)
			s.awaitState(bob, ofBob.Id, skerryv1.StateCancelled)
			finish()
			s.awaitEntry(token, "execution_end", training.Id, "exit code 0")
			s.wantRun(ann, training, "r2", "trained\n")
			devtest.WantTexts(t, ann.Log(t, training.Id, "stdout"), "trained")
			s.wantRun(ann, ann.Start(t, "cat model", onChips(1)), "r2", "begun\ntrained\n")
		})
	}
}

//skerry:test exempt=restarted: a restart of the coordinator may duplicate an inbox entry
func TestAVisitsEndReachesTheInboxOnceWhileItsHomeIsDown(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann, token := s.agentWithToken("ann", "r1")
	training, finish := s.train(ann)
	s.Crash("r1")
	finish()
	s.awaitEntry(token, "execution_end", training.Id, "exit code 0")

	s.Nodes["r1"].Start()
	s.Up("r1")
	s.awaitHome(ann)
	later := ann.Start(t, "sleep 600", devtest.Background())
	s.Cancel(s.CA, later.Id)
	entries := s.awaitEntry(token, "execution_end", later.Id, "")
	if ends := slices.DeleteFunc(entries, func(e *skerryv1.InboxEntry) bool { return e.Id != training.Id }); len(ends) != 1 {
		t.Errorf("the inbox has %v", ends)
	}
}

func TestARunnerWithQueuedCommandsIsRemovedOnlyByForce(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann, token := s.agentWithToken("ann", "r1")
	training, finish := s.train(ann)
	next := ann.Start(t, "cat model", onChips(1))
	s.drainNow(&skerryv1.DrainRunnerRequest{Runner: "r1", Migrate: true})
	devtest.Refuse(t, s.CA.Runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "r1"}, problem.RunnerInUse, "queued 1 commands")

	removed := devtest.Succeed(t, s.CA.Runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "r1", Force: true})
	if !slices.Contains(removed.Losses, "1 queued commands") {
		t.Errorf("the losses: %q", removed.Losses)
	}
	s.awaitEntry(token, "execution_end", next.Id, "lost before it started")
	finish()
	s.wantRun(ann, training, "r2", "trained\n")
}

//skerry:test slow
func TestARunnerWithAVisitsOnlyResultsIsNotRemoved(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	job := s.stay(ann)
	s.Crash("r1")
	s.Cancel(ann.Client, job.Id)
	// A coordinator that has restarted refuses an ordered write, because the home may hold earlier commands.
	devtest.Succeed(t, ann.Files.WriteFile, &skerryv1.WriteFileRequest{Path: "res", Content: &skerryv1.WriteFileRequest_Text{Text: "result"}, Concurrent: new(true)})

	if out, err := s.Operate("runner", "drain", "r2", "--migrate", "--deadline", "1s"); err == nil {
		t.Errorf("the drain succeeds: %s", out)
	}
	if out, err := s.Operate("runner", "remove", "r2"); err == nil || !strings.Contains(out, "ann") {
		t.Fatalf("the removal: %s, %v", out, err)
	}
	s.Nodes["r1"].Start()
	s.Up("r1")
	s.awaitHome(ann)
	ann.Prints(t, nil, "cat res", "result")
}

//skerry:test slow
func TestTheSourceOfAnUnfinishedMoveIsNotRemoved(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(0, ""))
	s.KeepSuspendedRunners()
	ann := s.agentOn("ann", "r1")
	id := s.workspace(ann).Id
	// With a current replica, the move begins without a call to r2.
	devtest.Succeed(t, ann.Workspaces.SetReplication, &skerryv1.SetReplicationRequest{Workspace: id, Policy: skerryv1.ReplicateOnCommit})
	s.Replicated(ann, id)
	target := s.Nodes["r2"].Cmd.Process // a condition may have restarted it before any earlier call
	waittest.Freeze(t, target.Pid)
	defer func() { _ = target.Signal(syscall.SIGCONT) }()
	moved := make(chan error, 1)
	go func() {
		_, err := s.Reassign(id, "r2", false)
		moved <- err
	}()
	s.Eventually("the move has begun", func() bool { return s.workspace(ann).Runner == "r2" })
	devtest.Refuse(t, s.CA.Runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "r1"}, problem.RunnerInUse, `still moving from runner "r1" to runner "r2"`)

	if err := errors.Join(target.Signal(syscall.SIGCONT), <-moved); err != nil {
		t.Fatal(err)
	}
	s.wantRun(ann, ann.On(t, "r2", "cat mine"), "r2", "ann\n")
}
