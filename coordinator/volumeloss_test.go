package coordinator

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func mountingV() *startRequest { return withVolumes("", "", "v") }

func (a tenant) wantVolumeLost() {
	a.t.Helper()
	a.refused(mountingV(), problem.PilotLost, `"v" was lost`)
}

func TestI11NoEmptyVolumeWhenTheLeaderAndAPilotFailTogether(t *testing.T) {
	for _, members := range []int{1, 3} {
		for _, age := range []time.Duration{0, time.Minute} {
			t.Run(fmt.Sprintf("%d members, volume of %v", members, age), func(t *testing.T) {
				virtual(t, func(t *testing.T) {
					s := startPoolSite(t, members)
					pilot, ada := s.pilot(2, 0), s.tenant("ada")
					ada.leaveVolume("cpu")
					time.Sleep(age)
					pilot.kill()
					s.replaceLeader("store")
					s.pilot(2, 0)
					ada.refused(mountingV(), problem.RunnerUnreachable, `named volume "v"`)
					s.endPilot(pilot, true)
					s.awaitEnd(pilot)
					ada.wantVolumeLost()
					if t.Failed() {
						return
					}
					ada.awaitNotice("1 named volume (v)")
					call(t, ada.volumes.DeleteNamedVolume, &skerryv1.DeleteNamedVolumeRequest{Name: "v"})
					ada.wantFiles(ada.start(mountingV()).GetId(), "/v")
				})
			})
		}
	}
}

func TestI11NoEmptyVolumeAfterItWasBroughtToAPilot(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startPoolSite(t, 3)
		first, ada := s.pilot(2, 0), s.tenant("ada")
		id := ada.start(mountingV()).GetId()
		ada.write(id, "/v/f")
		s.retire(first)
		second := s.pilot(2, 0)
		if err := ada.resume(id); err != nil {
			t.Fatal(err)
		}
		second.kill()
		s.replaceLeader("store")
		s.endPilot(second, true)
		s.awaitEnd(second)
		s.pilot(2, 0)
		ada.wantVolumeLost()
	})
}

func TestI11NoEmptyVolumeWhenARunnerFailsBeforeItsReport(t *testing.T) {
	for name, fail := range map[string]func(*site, tenant){
		"permanent runner": func(s *site, ada tenant) {
			one := s.add(newHost("one", 2))
			ada.leaveVolume("one")
			s.lose(one)
		},
		"pilot": func(s *site, ada tenant) {
			pilot := s.pilot(2, 0)
			ada.leaveVolume("cpu")
			s.lose(pilot)
		},
		"storage runner after a handover": func(s *site, ada tenant) {
			pilot := s.pilot(2, 0)
			ada.leaveVolume("cpu")
			s.retire(pilot)
			s.lose(s.hosts["store"])
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				s := startPoolSite(t, 1)
				ada := s.tenant("ada")
				s.add(newHost("other", 2))
				fail(s, ada)
				ada.refused(mountingV(), problem.RunnerUnreachable, "")
				s.replaceLeader("other")
				ada.refused(mountingV(), problem.RunnerUnreachable, `named volume "v"`)
			})
		})
	}
}

func TestI11NoEmptyVolumeWhenAnAdminRemovesAPilot(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startPoolSite(t, 1)
		pilot, ada := s.pilot(2, 0), s.tenant("ada")
		ada.leaveVolume("cpu")
		s.pilot(2, 0)
		s.hosts["store"].SetDiskFull(true) // it delays the record of the loss
		s.lose(pilot)
		call(t, s.runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: pilot.name, Force: true})
		time.Sleep(5 * time.Second)
		ada.refused(mountingV(), problem.WaitingForPilot, "has handed")
		s.hosts["store"].SetDiskFull(false)
		s.awaitEnd(pilot)
		ada.wantVolumeLost()
	})
}

func TestADeletedVolumeIsNotReportedAsLost(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startPoolSite(t, 1)
		pilot, ada := s.pilot(2, 0), s.tenant("ada")
		ada.leaveVolume("cpu")
		call(t, ada.volumes.DeleteNamedVolume, &skerryv1.DeleteNamedVolumeRequest{Name: "v"})
		time.Sleep(3 * time.Second)
		pilot.kill()
		s.endPilot(pilot, true)
		s.awaitEnd(pilot)
		s.pilot(2, 0)
		ada.wantFiles(ada.start(mountingV()).GetId(), "/v")
		if got := ada.notices(); got != "" {
			t.Errorf("the inbox has %q", got)
		}
	})
}

// Releases up to c85bef22 kept the list in a file of the leader.
func TestTheFileOfPilotsVolumesIsAdopted(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startPoolSite(t, 1)
		pilot, ada, leader := s.pilot(2, 0), s.tenant("ada"), s.leader()
		leader.kill()
		pilot.kill()
		file := filepath.Join(leader.cfg.DataDir, "pilot-volumes.json")
		if err := os.WriteFile(file, fmt.Appendf(nil, `{%q:{"ada/v":"0001-01-01T00:00:00Z"}}`, pilot.name), 0o600); err != nil {
			t.Fatal(err)
		}
		leader.start()
		s.endPilot(pilot, true)
		s.awaitEnd(pilot)
		ada.wantVolumeLost()
		if _, err := os.Stat(file); err == nil {
			t.Error("the file remains")
		}
	})
}

func TestAFullStorageRunnerDelaysTheRecordOfALoss(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startPoolSite(t, 1)
		pilot, bob := s.pilot(2, 0), s.tenant("bob")
		bob.leaveVolume("cpu")
		s.hosts["store"].SetDiskFull(true)
		pilot.kill()
		s.endPilot(pilot, true)
		time.Sleep(time.Minute)
		bob.refused(mountingV(), problem.WaitingForPilot, "has handed")
		s.hosts["store"].SetDiskFull(false)
		bob.awaitNotice("1 named volume (v)")
		bob.wantVolumeLost()
	})
}

func TestI11APilotKeepsAnInstanceThatDoesNotFitOnTheStorageRunner(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startPoolSite(t, 1)
		pilot, ada := s.pilot(2, time.Hour), s.tenant("ada")
		id := ada.start(&startRequest{}).GetId()
		ada.write(id, "/f")
		ada.stop(id)
		s.hosts["store"].SetDiskFull(true)
		s.endPilot(pilot, false)
		time.Sleep(2 * time.Minute)
		if !s.hasPilot(pilot) {
			t.Fatalf("the pilot was dismissed with 58 minutes left: %s", ada.notices())
		}
		s.hosts["store"].SetDiskFull(false)
		s.awaitEnd(pilot)
		s.pilot(2, 0)
		waittest.For(t, "it resumes on the next pilot", func() error { return ada.resume(id) })
		ada.wantFiles(id, "/", "f")
		if got := ada.notices(); got != "" {
			t.Errorf("the inbox has %q", got)
		}
	})
}

func TestAnInstanceThatIsNotSavedDoesNotKeepItsPilotForEver(t *testing.T) {
	for name, c := range map[string]struct {
		spec   *skerryv1.InstanceSpec
		then   func(s *site, pilot *host, ada tenant, id string)
		notice bool
	}{
		"its owner deletes it": {then: func(_ *site, _ *host, ada tenant, id string) { ada.remove(id) }},
		"the job ends": {notice: true, then: func(s *site, pilot *host, _ tenant, _ string) {
			pilot.kill()
			s.endPilot(pilot, true)
		}},
		"it can never move": {spec: &skerryv1.InstanceSpec{Scratch: []string{"/s"}}, notice: true, then: func(*site, *host, tenant, string) {}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				s := startPoolSite(t, 1)
				pilot, ada := s.pilot(2, 0), s.tenant("ada")
				id := ada.start(&startRequest{Spec: c.spec}).GetId()
				s.hosts["store"].SetDiskFull(true)
				s.endPilot(pilot, false)
				time.Sleep(20 * time.Second)
				c.then(s, pilot, ada, id)
				s.awaitEnd(pilot)
				time.Sleep(time.Second)
				if got := ada.notices(); strings.Contains(got, "1 instance") != c.notice {
					t.Errorf("the inbox has %q", got)
				}
			})
		})
	}
}
