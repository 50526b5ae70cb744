package ondemand

import (
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAMountCompletesItsImage(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	s.startCold(borrower)
	spec := &skerryv1.InstanceSpec{Image: s.image, Mounts: []*skerryv1.InstanceMount{{Image: s.image, Subpath: "data", Path: "/m"}}}
	x := s.ann.Adopt(devtest.Succeed(t, s.ann.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec, Runner: borrower}).Instance.Id)
	x.AwaitState(skerryv1.InstanceRunning, "")
	s.Crash(lender)
	x.Prints("sha256sum </m/0; "+read(1), sum(0)+sum(1))
}
