package coordinator

import (
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestI11APilotHandsOverBeforeItsTimeLimit(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startPoolSite(t, 1)
		pilot, ada := s.pilot(2, 4*time.Minute), s.tenant("ada")
		req := mountingV()
		req.Spec.TimeoutS = 60
		id := ada.start(req).GetId()
		ada.write(id, "/own")
		ada.write(id, "/v/shared")
		s.awaitEnd(pilot)
		if i := ada.get(id); i.GetRunner() != "store" || i.GetEndCause() != ending.PilotEnded {
			t.Errorf("after the handover: %v", i)
		}
		wantProblem(t, ada.resume(id), problem.WaitingForPilot, "a pilot")
		s.awaitDemand(1)
		s.pilot(2, 0)
		waittest.For(t, "it resumes on the next pilot", func() error { return ada.resume(id) })
		ada.wantFiles(id, "/", "own")
		ada.wantFiles(id, "/v", "shared")
		s.awaitDemand(0)
	})
}

func TestAGroupStaysOnItsPilotAndEndsWithIt(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startPoolSite(t, 1)
		one, ada := s.pilot(2, 0), s.tenant("ada")
		ada.wantOn(one.name, memberOf("g", "cpu"))
		two := s.pilot(10, 0)
		ada.wantOn(one.name, memberOf("g", "cpu"))
		ada.refused(memberOf("g", "cpu"), problem.LimitExceeded, "; retry later, or start all members in a new group")
		s.retire(one)
		ada.wantOn(two.name, memberOf("g", "cpu"))
	})
}

func TestInterruptedMoveDoesNotRevertANamedVolume(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startPoolSite(t, 1)
		pilot, store, ada := s.pilot(2, 0), s.hosts["store"], s.tenant("ada")
		ada.leaveVolume("cpu")
		s.retire(pilot)
		pilot = s.pilot(2, 0)
		store.broken.Store(rpc.NamedVolumeServiceDeleteNamedVolumeProcedure, true) // the move fails after the copy
		ada.refused(mountingV(), problem.Internal, "")
		store.kill()
		ada.refused(mountingV(), problem.RunnerUnreachable, `may have named volume "v"`)
		store.broken.Clear()
		store.start()
		s.awaitRunner("store")
		id := ada.start(mountingV()).GetId()
		ada.write(id, "/v/new")
		ada.remove(id)
		s.retire(pilot)
		s.pilot(2, 0)
		ada.wantFiles(ada.start(mountingV()).GetId(), "/v", "f", "new")
	})
}

// drain migrates a runner with a deadline that has passed, and returns when the drain has ended.
func (s *site) drain(runner string) *skerryv1.RunnerDrain {
	s.t.Helper()
	r := call(s.t, s.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: runner, Migrate: true, DeadlineS: new(uint32(0)), WaitMs: 30_000}).GetRunner()
	if r.GetSchedule() == skerryv1.RunnerDraining {
		s.t.Fatalf("the drain has not ended: %v", r)
	}
	return r.GetDrain()
}

func TestADrainMovesNoMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startSite(t, 1, "one", "two")
		ada := s.tenant("ada")
		id := ada.start(memberOf("g", "one")).GetId()
		o := s.drain("one").GetMigration().GetObstacles()
		if len(o) != 1 || o[0].GetId() != id || !strings.Contains(o[0].GetMessage(), "it is in a group") {
			t.Errorf("the obstacles are %v", o)
		}
		ada.refused(memberOf("g", ""), problem.RunnerDraining, `group "g" is on runner "one"`)
	})
}

func TestI11ADrainOfInstancesContinuesUnderTheNextLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startSite(t, 3, "one", "two")
		ada := s.tenant("ada")
		keyed := &startRequest{Runner: "one", IdempotencyKey: "once"}
		id := ada.start(keyed).GetId()
		ada.write(id, "/f")
		call(t, s.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "one", Migrate: true, DeadlineS: new(uint32(10))})
		s.replaceLeader("one", "two")
		waittest.Until(t, "the drain ends", func() bool { return s.leader().state.Read().Runner("one").GetSchedule() == skerryv1.RunnerDrained })
		if i := ada.get(id); i.GetRunner() != "two" || i.GetEndCause() != ending.Drain {
			t.Errorf("after the drain: %v", i)
		}
		ada.wantFiles(id, "/", "f")
		if again := ada.start(&startRequest{IdempotencyKey: "once"}); again.GetId() != id {
			t.Errorf("the key gave %v", again)
		}
	})
}

func TestI11AMigrationOutlastsARestartOfEitherRunner(t *testing.T) {
	for _, name := range []string{"one", "two"} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				s := startSite(t, 1, "one", "two")
				ada := s.tenant("ada")
				id := ada.start(&startRequest{Runner: "one"}).GetId()
				ada.write(id, "/f")
				call(t, s.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "one", Migrate: true, DeadlineS: new(uint32(5))})
				s.hosts[name].kill()
				time.Sleep(30 * time.Second)
				s.hosts[name].start()
				waittest.Until(t, "the drain ends", func() bool { return s.leader().state.Read().Runner("one").GetSchedule() == skerryv1.RunnerDrained })
				if i := ada.get(id); i.GetRunner() != "two" {
					t.Errorf("after a restart of %s: %v", name, i)
				}
				ada.wantFiles(id, "/", "f")
			})
		})
	}
}

func TestI11TheLastCopyOfAMovedInstanceIsAdopted(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startSite(t, 1, "one", "two")
		one, ann := s.hosts["one"], s.tenant("ann")
		id := ann.start(&startRequest{Runner: "one"}).GetId()
		ann.write(id, "/f")
		one.broken.Store(rpc.InstanceServiceDeleteInstanceProcedure, true) // it keeps its copy
		s.drain("one")
		if i := ann.get(id); i.GetRunner() != "two" {
			t.Fatalf("after the drain: %v", i)
		}
		s.lose(s.hosts["two"])
		call(t, s.runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "two", Force: true})
		one.kill()
		one.broken.Clear()
		one.start()
		call(t, s.runners.UncordonRunner, &skerryv1.UncordonRunnerRequest{Runner: "one"})
		waittest.Until(t, "the copy is listed", func() bool { return len(ann.list(&skerryv1.ListInstancesRequest{}).GetInstances()) == 1 })
		if err := ann.resume(id); err != nil {
			t.Fatal(err)
		}
		ann.wantFiles(id, "/", "f")
	})
}

func TestI10OneGroupAtATimeExceedsAQuota(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startSite(t, 1)
		s.add(newHost("one", 10))
		ann, usage := s.tenant("ann"), rpc.NewUsageServiceClient(bearer{s.fleet, s.admin}, fleetURL)
		call(t, usage.SetQuota, &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "ann", Instances: new(uint32(2))}})
		const text = "quota of 2 instances"
		ann.start(memberOf("a", ""))
		database := ann.start(memberOf("b", ""))
		ann.refused(memberOf("c", ""), problem.QuotaExceeded, text)
		client := ann.start(memberOf("a", ""))
		ann.refused(memberOf("a", ""), problem.QuotaExceeded, text)
		ann.refused(memberOf("b", ""), problem.LimitExceeded, text)
		ann.stop(client.GetId())
		ann.start(&startRequest{Spec: &skerryv1.InstanceSpec{Join: database.GetId()}})
	})
}

func TestI3AKeyWaitsForTheStorageRunnerThatHasItsInstance(t *testing.T) {
	for name, fail := range map[string]func(*site, *host){
		"it is down":                  func(s *site, store *host) { s.lose(store) },
		"a new leader finds it down":  func(s *site, store *host) { s.lose(store); s.replaceLeader("other") },
		"a new leader has not met it": func(s *site, store *host) { store.kill(); s.replaceLeader("other") },
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				s := startPoolSite(t, 1)
				pilot, ada, store := s.pilot(2, 0), s.tenant("ada"), s.hosts["store"]
				keyed := func() *startRequest { return &startRequest{IdempotencyKey: "once"} }
				id := ada.start(keyed()).GetId()
				s.add(newHost("other", 2))
				s.retire(pilot)
				fail(s, store)
				ada.refused(keyed(), problem.OutcomeUnknown, `runner "store" is unreachable`)
				ada.start(&startRequest{IdempotencyKey: "new", FirstUse: true})
				store.start()
				s.awaitRunner("store")
				if got := ada.start(keyed()).GetId(); got != id {
					t.Errorf("the key started %s after %s", got, id)
				}
			})
		})
	}
}
