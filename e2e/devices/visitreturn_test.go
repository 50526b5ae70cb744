package devices

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestACommandWithoutChipsDoesNotProlongAnEndedVisit(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", ownLab(t, 0, ""), chips(1, ""))
	ann := s.labAgent("ann")
	ann.On(t, "r1", "true")
	for _, o := range []*skerryv1.RunOptions{devtest.Background(), devtest.Beside()} {
		s.wantRun(ann, ann.Start(t, "true", &skerryv1.RunOptions{Npu: 1}), "r2", "")
		s.wantRun(ann, ann.Start(t, "true", o), "r1", "")
	}
	s.wantRun(ann, ann.Start(t, "true", &skerryv1.RunOptions{Npu: 1}), "r2", "")
	viewer := ann.Start(t, "sleep 600", &skerryv1.RunOptions{Concurrent: new(true), Background: true})
	s.wantRun(ann, ann.Start(t, "ls /data/lab", &skerryv1.RunOptions{Volumes: []string{"lab"}}), "r1", "")
	s.awaitState(ann, viewer.Id, skerryv1.StateRunning)
}

func TestABackgroundCommandOfTheCLIEndsAnIdleVisit(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann, token := s.agentWithToken("ann", "r1")
	s.wantRun(ann, ann.Start(t, "true", &skerryv1.RunOptions{Npu: 1}), "r2", "")
	id := strings.TrimSpace(s.CommandAs(token, "sh", "--background", "true"))
	s.wantRun(ann, ann.Get(t, id), "r1", "")
}

func TestAJoinOfWhatDoesNotRunIsRefusedDuringAVisit(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	ended := ann.Wait(t, ann.Start(t, "true", devtest.Background()).Id)
	s.awaitState(ann, ann.Start(t, "sleep 600", onChips(1)).Id, skerryv1.StateRunning)
	queued := ann.Start(t, "true", devtest.Background())
	for _, id := range []string{ended.Id, queued.Id} {
		if e, err := ann.TryShell(t, "true", &skerryv1.RunOptions{Join: id, Background: true}); problem.Of(err).GetField() != "options.join" {
			t.Errorf("a join of %s: got %v, %v", id, e, err)
		}
	}
}

func TestANewTokenForOnlyTheHomeDoesNotPreventAJoin(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	job := s.awaitState(ann, ann.Start(t, "sleep 600", onChips(1)).Id, skerryv1.StateRunning)
	s.CommandAs(s.Ready.Token, "token", "create", "--agent", "ann", "--runner-scope", "r1")
	s.wantRun(ann, ann.Start(t, "true", &skerryv1.RunOptions{Join: job.Id}), "r2", "")
}
