package coordinator

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func longName(image, n int) string {
	return fmt.Sprintf("own.example/%d-%d-%s:%s", image, n, strings.Repeat("r", 200), strings.Repeat("t", 128))
}

// longArchive has an image with 100 names, which count about 330 KiB.
func longArchive(image int) []string {
	archive := []string{imageID(image)}
	for n := range 100 {
		archive = append(archive, longName(image, n))
	}
	return archive
}

func TestI10ConcurrentArchivesCannotFillTheState(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newNameSite(startSite(t, 1), "a")
		const most = 1 << 20
		s.leader().quota.Most = most
		var uploads sync.WaitGroup
		for image := range 20 {
			uploads.Go(func() {
				if _, err := s.upload("a", "", longArchive(image)...); err != nil && problem.Of(err).GetReason() != problem.LimitExceeded {
					t.Error(err)
				}
			})
		}
		uploads.Wait()
		time.Sleep(time.Minute) // the leader imports any name that only the runner has
		view := s.leader().state.Read()
		if names, bytes := view.FamilyImageNames("ann"), view.FamilyBytes("ann"); names != 400 || bytes < most {
			t.Errorf("the family has %d names, which count %d bytes", names, bytes)
		}
	})
}

func TestUnfinishedUploadsKeepNoOtherNameWaiting(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newNameSite(startSite(t, 1), "a")
		s.load("a", "", imageID(0))
		quota, ann := s.leader().quota, auth.Identity{Role: skerryv1.RoleAgent, Subject: "ann"}
		settle, err := quota.Reserve(t.Context(), ann, quota.Most) // as about 15 uploads do
		if err != nil {
			t.Fatal(err)
		}
		defer settle(0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := s.images.TagImage(ctx, connect.NewRequest(&skerryv1.TagImageRequest{Image: imageID(0), Name: taskName})); err != nil {
			t.Error(err)
		}
	})
}

func TestAFamilyOverItsLimitKeepsAndDeletesItsNames(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newNameSite(startSite(t, 1), "a")
		for image := range 6 {
			s.load("a", "", longArchive(image)...)
		}
		s.elect()
		s.leader().quota.Most = 1 << 20 // as after an upgrade from a release that did not count them
		s.wantRun("a", longName(5, 99), imageID(5))
		further := &skerryv1.TagImageRequest{Image: imageID(0), Name: taskName}
		_, err := try(t, s.images.TagImage, further)
		wantProblem(t, err, problem.LimitExceeded, "skerry image delete")
		call(t, s.images.TagImage, &skerryv1.TagImageRequest{Image: imageID(1), Name: longName(0, 0)}) // it takes no more room

		for image := 2; image < 6; image++ {
			call(t, s.images.DeleteImage, &skerryv1.DeleteImageRequest{Image: imageID(image)})
		}
		time.Sleep(6 * time.Second) // the family is weighed again
		call(t, s.images.TagImage, further)
	})
}

func TestI10DefaultsCountTowardTheFamilysRecords(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startSite(t, 1)
		api := rpc.NewDefaultsServiceClient(bearer{s.fleet, s.mustToken(skerryv1.RoleAgent, "ann")}, fleetURL)
		set := &skerryv1.SetAgentDefaultsRequest{Defaults: &skerryv1.AgentDefaults{Volumes: []string{"data"}}}
		call(t, api.SetAgentDefaults, set)
		s.leader().quota.Most = 1
		set.Defaults.Volumes = []string{"data", "more"}
		_, err := try(t, api.SetAgentDefaults, set)
		wantProblem(t, err, problem.LimitExceeded, "")
		call(t, api.SetAgentDefaults, &skerryv1.SetAgentDefaultsRequest{Unset: []string{"all"}})
	})
}

func TestI10VolumesOnPilotsCountTowardTheFamilysRecords(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startPoolSite(t, 1)
		s.pilot(4, 0)
		ann := s.tenant("ann")
		ann.start(withVolumes("", "cpu", "v"))
		s.leader().quota.Most = s.leader().state.Read().FamilyBytes("ann")
		time.Sleep(2 * time.Minute) // the family is weighed again
		ann.start(withVolumes("", "cpu", "v"))
		ann.refused(withVolumes("", "cpu", "further"), problem.LimitExceeded, "artifact records")
	})
}

func TestI10NamesOfVolumesHaveALimitForEachFamily(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startSite(t, 1)
		s.add(newHost("a", 10))
		s.leader().quota.Most = 700
		ann := s.tenant("ann")
		ann.start(withVolumes("", "", "v", "w"))
		time.Sleep(time.Second) // the runner reports them
		ann.start(withVolumes("", "", "v"))
		ann.refused(withVolumes("", "", "further"), problem.LimitExceeded, "names of volumes")
		s.tenant("bob").start(withVolumes("", "", "further"))
	})
}
