package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestTheLeasesOfAVisitAreListed(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	client, token := s.Agent("ann")
	ann := &devtest.Mover{Client: client}
	ann.On(t, "r1", "true")
	e := s.stay(ann)
	devtest.WantTexts(t, s.CommandAs(token, "npu", "leases"), e.Id, "r2")
	if named := devtest.Succeed(t, ann.NPU.ListDevices, &skerryv1.ListDevicesRequest{Runner: "r1"}); named.Runner != "r1" {
		t.Errorf("the devices of r1: %v", named)
	}
}
