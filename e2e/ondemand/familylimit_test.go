package ondemand

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func isFamilyLimit(err error) bool {
	return problem.Of(err).GetReason() == problem.LimitExceeded && strings.Contains(err.Error(), "images' descriptions")
}

// fillFamilyLimit adds images with large configurations to the lender until it refuses one.
func (s *site) fillFamilyLimit() {
	s.owner.Upload(lender, "filler", imagetest.Busybox(s.T))
	volume := "/" + strings.Repeat("v", 1_000_000)
	for n := range 1000 {
		config := &skerryv1.ImageConfig{Volumes: []string{fmt.Sprint(volume, n)}}
		_, err := s.owner.Images.TagImage(s.T.Context(), connect.NewRequest(&skerryv1.TagImageRequest{Image: "filler", Config: config}))
		if isFamilyLimit(err) {
			return
		}
		s.owner.Check(err)
	}
	s.T.Fatal("the lender has taken every image")
}

//skerry:test alone exempt=restarted: it makes hundreds of calls to fill a runner
func TestI10AFamilysLimitAppliesToTheCopiesThatItRequests(t *testing.T) {
	s := newSite(t, coldtest.OneID, "")
	x := s.startCold(borrower)
	x.Prints("echo new >/made", "")
	s.fillFamilyLimit()

	devtest.Succeed(t, s.ann.API().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.ID, Name: "kept"})
	if where := s.owner.Where("kept"); !slices.Equal(where, []string{"kept on " + borrower}) {
		t.Errorf("the snapshot is at %q", where)
	}
	s.owner.Upload(borrower, "other", imagetest.Bash(t))
	_, err := s.owner.Images.PullImage(t.Context(), connect.NewRequest(&skerryv1.PullImageRequest{Reference: "other", Runner: lender}))
	if !isFamilyLimit(err) {
		t.Errorf("the pull was not refused: %v", err)
	}

	devtest.Succeed(t, s.ann.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: x.ID})
	devtest.Succeed(t, s.CA.Runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: borrower, Migrate: true})
	s.Eventually("the drain has ended", func() bool { return s.RunnerNamed(borrower).Schedule == skerryv1.RunnerDrained })
	s.Crash(borrower)
	if where := s.owner.Where("kept"); !slices.Contains(where, "kept on "+lender) {
		t.Errorf("after the drain, the snapshot is at %q", where)
	}
	s.revive(borrower) // the cleanup deletes its instances
}
