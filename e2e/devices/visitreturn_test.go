package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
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
