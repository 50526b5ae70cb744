package coordinator

import (
	"fmt"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/keyage"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// withKeyAges returns a client of ann that gives the ages of its keys, as the Go client does.
func (s *site) withKeyAges() instanceAPI {
	ann := bearer{s.fleet, s.mustToken(skerryv1.RoleAgent, "ann")}
	return instanceAPI{rpc.NewInstanceServiceClient(ann, fleetURL, connect.WithInterceptors(keyage.Interceptor())), s.t}
}

// repeatCall returns the last result of a call that is repeated for ten seconds while it fails.
func repeatCall(attempt func() error) (err error) {
	for range 10 {
		if err = attempt(); err == nil {
			break
		}
		time.Sleep(time.Second) // the client's backoff
	}
	return err
}

func repeatStart(a instanceAPI, req *startRequest) error {
	req.FirstUse = false
	return repeatCall(func() error {
		_, err := a.try(req)
		return err
	})
}

// restartAll replaces every coordinator's process with one whose clock is ahead.
func (s *site) restartAll(ahead time.Duration, runners ...string) {
	all := s.running()
	for _, n := range all {
		n.kill()
	}
	for _, n := range all {
		n.ahead.Store(int64(ahead))
		n.start()
	}
	s.leader()
	for _, name := range runners {
		s.awaitRunner(name)
	}
}

//skerry:test slow
func TestANewLeaderDoesNotWaitForARunnerThatWasDownBeforeTheKey(t *testing.T) {
	for name, c := range map[string]struct {
		members int
		deadFor time.Duration
		change  func(*site)
	}{
		"the only coordinator restarts": {1, 10 * time.Second, func(s *site) { s.replaceLeader("b") }},
		"all coordinators restart":      {3, 6 * time.Minute, func(s *site) { s.restartAll(0, "b") }},
		"a follower with a slow clock leads": {3, 10 * time.Second, func(s *site) {
			old := s.leader()
			for _, n := range s.followers() {
				n.ahead.Store(int64(-time.Minute))
			}
			old.kill()
			s.leader()
			s.awaitRunner("b")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				s := startSite(t, c.members, "dead")
				ann := s.withKeyAges()
				ann.start(namedStart("earlier"))
				s.add(newHost("b", 4))
				source := ann.start(&startRequest{Runner: "b"})
				s.lose(s.hosts["dead"])
				time.Sleep(c.deadFor) // it stays down

				// The first calls fail, and the next leader cannot know that.
				start := namedStart("new")
				start.FirstUse, start.Npu = true, 1
				fork := &skerryv1.ForkInstanceRequest{InstanceId: source.GetId(), Count: 1000, IdempotencyKey: "fork", FirstUse: true}
				_, startErr := ann.try(start)
				if _, forkErr := try(t, ann.ForkInstance, fork); startErr == nil || forkErr == nil {
					t.Fatal(startErr, forkErr)
				}
				c.change(s)

				start.Npu = 0
				if err := repeatStart(ann, start); err != nil {
					t.Error("start:", err)
				}
				fork.Count, fork.FirstUse = 2, false
				if err := repeatCall(func() error { _, err := try(t, ann.ForkInstance, fork); return err }); err != nil {
					t.Error("fork:", err)
				}
			})
		})
	}
}

// loseWithStart sends a start to a runner, which dies before it responds.
func (s *site) loseWithStart(ann instanceAPI, h *host) *startRequest {
	req, result := namedStart("new"), make(chan error, 1)
	req.FirstUse = true
	go func() {
		_, err := ann.try(req)
		result <- err
	}()
	time.Sleep(time.Second) // the runner has it
	s.lose(h)
	if err := <-result; err == nil || len(h.StartedInstances()) != 1 {
		s.t.Fatalf("the runner has %d instances: %v", len(h.StartedInstances()), err)
	}
	return req
}

func slowHost(name string) *host {
	h := newHost(name, 2)
	h.latency = 2 * time.Second
	return h
}

//skerry:test slow
func TestI3AKeysAgeNeverExcusesTheRunnerThatHasIt(t *testing.T) {
	for name, c := range map[string]struct {
		members int
		change  func(*site)
	}{
		"the only coordinator restarts":             {1, func(s *site) { s.replaceLeader("b") }},
		"all coordinators restart with fast clocks": {3, func(s *site) { s.restartAll(4*time.Minute, "b") }},
		"the clock is set after a restart": {1, func(s *site) {
			s.replaceLeader("b")
			s.leader().ahead.Store(int64(30 * time.Minute))
		}},
		"a follower with a fast clock leads": {3, func(s *site) {
			old := s.leader()
			for _, n := range s.followers() {
				n.ahead.Store(int64(30 * time.Minute))
			}
			old.kill()
			s.leader()
			s.awaitRunner("b")
		}},
	} {
		for _, returned := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", returned briefly: ", returned), func(t *testing.T) {
				virtual(t, func(t *testing.T) {
					s := startSite(t, c.members)
					a, ann := s.add(slowHost("a")), s.withKeyAges()
					time.Sleep(10 * time.Second) // the coordinators are older than the key
					if returned {
						s.lose(a)
						time.Sleep(10 * time.Minute) // it has long been dead
						a.start()
						s.awaitRunner("a")
					}
					req := s.loseWithStart(ann, a)
					s.add(newHost("b", 2))
					time.Sleep(time.Minute) // the runner has been down for a while
					c.change(s)
					wantProblem(t, repeatStart(ann, req), problem.OutcomeUnknown, `"a"`)
				})
			})
		}
	}
}

func TestI3TheAgeInADelayedCallExcusesNoRunner(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startSite(t, 1)
		ann := s.asker("ann").instanceAPI
		req := s.loseWithStart(ann, s.add(slowHost("a")))
		s.add(newHost("b", 2))
		req.FirstUse = false
		delayed := connect.NewRequest(req)
		delayed.Header().Set(keyage.Header, "2000")
		time.Sleep(10 * time.Minute) // the call is on its way
		s.replaceLeader("b")
		_, err := ann.StartInstance(t.Context(), delayed)
		wantProblem(t, err, problem.OutcomeUnknown, `"a"`)
	})
}

// A runner that has just returned has its link before the state has it as up.
func TestI3NoStartGoesToARunnerThatIsRecordedAsDown(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startSite(t, 1, "a")
		record := func(state string) {
			op := &raftlogv1.Command_SetRunnerState{SetRunnerState: &raftlogv1.SetRunnerState{Name: "a", State: state}}
			if _, err := s.leader().node.Apply(t.Context(), &raftlogv1.Command{Op: op}); err != nil {
				t.Fatal(err)
			}
		}
		ann, result := s.asker("ann"), make(chan error, 1)
		record(skerryv1.RunnerDown)
		go func() {
			_, err := ann.try(namedStart("new"))
			result <- err
		}()
		time.Sleep(5 * time.Second) // the start waits
		wantOrder(t, s.startedNames(), nil)
		record(skerryv1.RunnerUp)
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}
