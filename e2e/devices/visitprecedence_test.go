package devices

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func besideOnChips(count uint32) *skerryv1.RunOptions {
	return &skerryv1.RunOptions{Npu: count, Concurrent: new(true), Background: true, TimeoutS: 60}
}

func TestLaterCommandsDoNotKeepAWorkspaceFromAnOverdueOne(t *testing.T) {
	for name, homeChips := range map[string]int{"small home": 2, "equal home": 4} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, "", chips(homeChips, ""), chips(4, ""))
			ann := s.agentOn("ann", "r1")
			first := ann.Start(t, "sleep 600", &skerryv1.RunOptions{Npu: 1, Concurrent: new(true), Background: true, TimeoutS: 3600})
			s.awaitState(ann, first.Id, skerryv1.StateRunning)
			large := ann.Start(t, "true", besideOnChips(4))

			// Tasks overtake it until it is overdue.
			var task *skerryv1.Execution
			s.Eventually("a task waits for the large command", func() bool {
				task = ann.Start(t, "true", besideOnChips(1))
				s.Eventually("the task has ended or waits", func() bool {
					task = ann.Get(t, task.Id)
					return skerryv1.Terminal(task.State) || strings.Contains(task.WaitingFor, large.Id)
				})
				return !skerryv1.Terminal(task.State)
			})
			plain := ann.Start(t, "true", besideOnChips(0))
			if homeChips < 4 { // only the move is missing
				s.awaitReason(ann, plain.Id, large.Id)
			} else {
				s.wantRun(ann, plain, "r1", "")
			}
			s.wantRun(ann, ann.Start(t, "cat mine", &skerryv1.RunOptions{Join: first.Id}), "r1", "ann\n")

			s.Cancel(ann.Client, first.Id)
			large = s.awaitState(ann, large.Id, skerryv1.StateCompleted)
			s.awaitState(ann, plain.Id, skerryv1.StateCompleted)
			task = s.awaitState(ann, task.Id, skerryv1.StateCompleted)
			if task.Times.Started.AsTime().Before(large.Times.Started.AsTime()) {
				t.Errorf("%v has overtaken %v", task, large)
			}
		})
	}
}

func TestAWorkspaceStaysUsableWhileAnOverdueCommandWaitsForChips(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(1, ""), chips(2, ""))
	ann := s.agentOn("ann", "r1")
	release := s.hold("r2", 2)
	large := ann.Start(t, "true", besideOnChips(2))
	s.awaitReason(ann, large.Id, "are kept for it")
	task := ann.Start(t, "true", besideOnChips(1))
	s.awaitReason(ann, task.Id, large.Id)
	s.wantRun(ann, ann.Start(t, "cat mine", devtest.Beside()), "r1", "ann\n")
	release()
	s.wantRun(ann, large, "r2", "")
	s.awaitState(ann, task.Id, skerryv1.StateCompleted)
}

func TestCommandsWithoutChipsDoNotKeepAnOverdueOneAtAFullHome(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(2, ""), chips(2, ""))
	ann := s.agentOn("ann", "r1")
	s.hold("r1", 2)
	first := ann.Start(t, "sleep 600", besideOnChips(0))
	s.awaitState(ann, first.Id, skerryv1.StateRunning)
	large := ann.Start(t, "true", besideOnChips(2))

	var later *skerryv1.Execution
	s.Eventually("a later command waits for the large one", func() bool {
		later = ann.Start(t, "true", besideOnChips(0))
		s.Eventually("the later command has ended or waits", func() bool {
			later = ann.Get(t, later.Id)
			return skerryv1.Terminal(later.State) || strings.Contains(later.WaitingFor, large.Id)
		})
		return !skerryv1.Terminal(later.State)
	})
	s.Cancel(ann.Client, first.Id)
	s.wantRun(ann, large, "r2", "")
	s.awaitState(ann, later.Id, skerryv1.StateCompleted)
}
