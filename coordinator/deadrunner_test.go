package coordinator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// startAs starts an instance under a new key, as a listener does. stillNew is its rule for keeping first_use.
func (a asker) startAs(ctx context.Context, via string, req *startRequest, stillNew func(error) bool) error {
	req.FirstUse = true
	return a.queue.Do(instanceio.WithPatience(ctx, 10*time.Minute), func(error) {}, func() error {
		call := connect.NewRequest(req)
		origin.Origin{Via: via}.Write(call.Header())
		_, err := a.StartInstance(ctx, call)
		req.FirstUse = req.FirstUse && stillNew(err)
		return err
	})
}

// siteWithDeadRunner has the runner "dead", on which ann had an instance, and the runner "b".
func siteWithDeadRunner(t *testing.T, b *host) (*site, asker) {
	t.Helper()
	s := startSite(t, 1, "dead")
	ann := s.asker("ann")
	ann.start(namedStart("earlier"))
	s.add(b)
	s.lose(s.hosts["dead"])
	return s, ann
}

func (s *site) startedNames() (names []string) {
	for _, h := range s.hosts {
		for _, i := range h.StartedInstances() {
			names = append(names, i.GetSpec().GetLabels()["name"])
		}
	}
	slices.Sort(names)
	return names
}

func TestADeadRunnerDoesNotBlockAStartThatItNeverGot(t *testing.T) {
	rules := map[string]func(error) bool{"current": instanceio.StartedNothing, "released": instanceio.LacksCapacity}
	for client, stillNew := range rules {
		for _, when := range []string{"before the call", "during the call"} {
			t.Run(client+" listener, the other runner stops "+when, func(t *testing.T) {
				virtual(t, func(t *testing.T) {
					b := newHost("b", 2)
					b.latency = 2 * time.Second
					s, ann := siteWithDeadRunner(t, b)
					if when == "before the call" {
						s.lose(b)
					}
					result := make(chan error, 1)
					go func() { result <- ann.startAs(t.Context(), origin.Docker, namedStart("new"), stillNew) }()
					time.Sleep(time.Second) // the first call has arrived
					if when == "during the call" {
						s.lose(b)
					}
					b.start()
					if err := <-result; err != nil {
						t.Fatal(err)
					}
					wantOrder(t, s.startedNames(), []string{"earlier", "new"})
				})
			})
		}
	}
}

func TestADeadRunnerDoesNotBlockAStartAfterANewLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		b := newHost("b", 2)
		s, ann := siteWithDeadRunner(t, b)
		s.lose(b)
		result := make(chan error, 1)
		go func() { result <- ann.startAs(t.Context(), origin.E2B, namedStart("new"), instanceio.StartedNothing) }()
		time.Sleep(3 * time.Second) // its calls fail
		s.replaceLeader()
		b.start()
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

func TestI3AStartWaitsForTheRunnerThatMayHaveIt(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s, a := startSite(t, 1), newHost("a", 2)
		a.latency = 2 * time.Second
		s.add(a)
		ann, result := s.asker("ann"), make(chan error, 1)
		go func() {
			result <- ann.startAs(t.Context(), origin.Docker, namedStart("new"), instanceio.StartedNothing)
		}()
		time.Sleep(time.Second) // the runner has it, and has not responded
		s.lose(a)
		s.add(newHost("b", 2))
		time.Sleep(5 * time.Minute) // it is repeated
		if rows := ann.waiting(); len(rows) != 1 || !strings.Contains(rows[0], `runner "a" is unreachable`) {
			t.Errorf("the list of waiting starts has %q", rows)
		}
		a.start()
		if err := <-result; err != nil {
			t.Error(err)
		}
		wantOrder(t, s.startedNames(), []string{"new"})
	})
}

// Another leader may have sent the key anywhere, and this client does not say when.
func TestI3ANewLeaderDoubtsEveryUnreachableRunner(t *testing.T) {
	virtual(t, func(t *testing.T) {
		b := newHost("b", 2)
		s, ann := siteWithDeadRunner(t, b)
		req := namedStart("new")
		req.FirstUse, req.Npu = true, 1
		if _, err := ann.try(req); err == nil {
			t.Fatal("it has started without a chip")
		}
		s.replaceLeader("b")
		req.FirstUse, req.Npu = false, 0
		_, err := ann.try(req)
		wantProblem(t, err, problem.OutcomeUnknown, `"dead"`)
	})
}

func TestADeadRunnerBlocksOnlyItsOwnGroupsAfterANewLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startSite(t, 1, "dead", "b")
		ann := s.asker("ann")
		ann.start(memberOf("reported", "dead"))
		time.Sleep(time.Minute) // the runner reports it
		ann.start(memberOf("unreported", "dead"))
		s.lose(s.hosts["dead"])
		s.replaceLeader("b")
		for _, group := range []string{"reported", "unreported"} {
			_, err := ann.try(memberOf(group, ""))
			wantProblem(t, err, problem.RunnerUnreachable, `runner "dead" is unreachable and may have members`)
		}
		if _, err := ann.try(memberOf("new", "")); err != nil {
			t.Error(err)
		}
	})
}

func TestAForkIsNotBlockedByADeadRunner(t *testing.T) {
	virtual(t, func(t *testing.T) {
		b := newHost("b", 4)
		s, ann := siteWithDeadRunner(t, b)
		req := &skerryv1.ForkInstanceRequest{InstanceId: ann.start(&startRequest{}).GetId(), Count: 2, IdempotencyKey: "k", FirstUse: true}
		s.lose(b)
		_, err := try(t, ann.ForkInstance, req)
		wantProblem(t, err, problem.RunnerUnreachable, `"b"`)
		b.start()
		s.awaitRunner("b")
		req.FirstUse = false
		call(t, ann.ForkInstance, req)
	})
}

func TestAStartWaitsForTheOnlySuitableRunnerWhileItRestarts(t *testing.T) {
	for _, via := range []string{origin.Docker, origin.E2B, origin.CLI} {
		t.Run(via, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				s, suitable := startSite(t, 1, "other"), newHost("suitable", 2)
				suitable.Instances.Networks = []string{"web"}
				suitable.Instances.PublicNetworks = []string{"web"}
				s.add(suitable)
				s.lose(suitable)
				req, result := namedStart("new"), make(chan error, 1)
				req.Spec.Network = "web"
				go func() { result <- s.asker("ann").startAs(t.Context(), via, req, instanceio.StartedNothing) }()
				time.Sleep(50 * time.Second) // the runner restarts
				suitable.start()
				if err := <-result; err != nil || len(suitable.StartedInstances()) != 1 {
					t.Errorf("the suitable runner has %d instances: %v", len(suitable.StartedInstances()), err)
				}
			})
		})
	}
}

// The rule: while one runner is dead for good and the others restart at any time, every start begins exactly once.
func TestI3EveryStartBeginsOnceWhileRunnersRestart(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				random, hosts := rand.New(rand.NewPCG(seed, 0)), []*host{newHost("b", 2), newHost("c", 1)}
				hosts[0].latency = time.Second
				s, ann := siteWithDeadRunner(t, hosts[0])
				s.add(hosts[1])
				want, down := []string{"earlier"}, map[*host]bool{}
				var starts sync.WaitGroup
				for step := range 40 {
					switch h := hosts[random.IntN(2)]; random.IntN(3) {
					case 0:
						name := fmt.Sprint("s", step)
						want = append(want, name)
						starts.Go(func() {
							if err := ann.startAs(t.Context(), origin.Docker, namedStart(name), instanceio.StartedNothing); err != nil {
								t.Errorf("%s: %v", name, err)
							}
						})
					case 1:
						if down[h] {
							h.start()
						} else {
							h.kill()
						}
						down[h] = !down[h]
					default:
						h.EndAllInstances("")
					}
					time.Sleep(time.Duration(random.IntN(4000)) * time.Millisecond) // until the next event
				}
				for _, h := range hosts {
					if down[h] {
						h.start()
					}
				}
				// A missed wake-up would leave a start until the queue asks a full runner again, after five minutes.
				for range len(want) + 15 {
					time.Sleep(3 * time.Second) // the next starts begin
					hosts[0].EndAllInstances("")
					hosts[1].EndAllInstances("")
				}
				slices.Sort(want)
				wantOrder(t, s.startedNames(), want)
				starts.Wait()
			})
		})
	}
}

func TestAStartThatNothingCanServeFailsAtOnce(t *testing.T) {
	chips := func() *startRequest { return &startRequest{Npu: 1} }
	labels := func() *startRequest { return &startRequest{RunnerSelector: []string{"kind=none"}} }
	refused := func(t *testing.T, a instanceAPI, req *startRequest, field string, retryable bool) {
		t.Helper()
		_, err := a.try(req)
		if p := problem.Of(err); p.GetReason() != problem.NoRunner || p.GetField() != field || p.GetRetryable() != retryable {
			t.Errorf("want the field %q and retryable=%v: %v, %v", field, retryable, p, err)
		}
	}
	t.Run("permanent runners", func(t *testing.T) {
		virtual(t, func(t *testing.T) {
			s := startSite(t, 1, "a", "b")
			ann := s.tenant("ann").instanceAPI
			call(t, s.runners.CordonRunner, &skerryv1.CordonRunnerRequest{Runner: "b"})
			refused(t, ann, chips(), "npu", false)
			refused(t, ann, labels(), "runnerSelector", false)
			refused(t, ann, &startRequest{Npu: 1, Runner: "a"}, "npu", false)
			s.lose(s.hosts["b"])
			refused(t, ann, chips(), "npu", false)
			refused(t, ann, labels(), "runnerSelector", false)
			s.replaceLeader("a")
			refused(t, ann, chips(), "npu", false)
			wantProblem(t, s.asker("ann").startAs(t.Context(), origin.Docker, chips(), instanceio.StartedNothing), problem.NoRunner, "b: it had 0 NPUs")
		})
	})
	t.Run("chips that are out of service", func(t *testing.T) {
		virtual(t, func(t *testing.T) {
			s, h := startSite(t, 1), newHost("a", 2)
			s.add(h)
			h.Report(&skerryv1.WatchWorkspacesResponse{Inventory: true, Capacity: &skerryv1.Capacity{}, Instances: h.Instances,
				Scheduling: &skerryv1.SchedulingReport{Chips: []*skerryv1.ChipGroup{{Kind: "fake", Count: 1}}}})
			waittest.Until(t, "the report", func() bool { return s.leader().links.Get("a").Inventory().Scheduling != nil })
			ann := s.tenant("ann").instanceAPI
			refused(t, ann, chips(), "", true)
			refused(t, ann, &startRequest{Npu: 2}, "npu", false)
			s.add(newHost("b", 2))
			s.lose(h)
			refused(t, ann, chips(), "", true)
			refused(t, ann, &startRequest{Npu: 2}, "npu", false)
		})
	})
	t.Run("a runner that has not found its chips yet", func(t *testing.T) {
		virtual(t, func(t *testing.T) {
			s := startSite(t, 1, "a", "b")
			report := func(scanning bool) {
				h := s.hosts["a"]
				h.Report(&skerryv1.WatchWorkspacesResponse{Inventory: true, Capacity: &skerryv1.Capacity{}, Instances: h.Instances,
					Scheduling: &skerryv1.SchedulingReport{Scanning: scanning}})
				waittest.Until(t, "the report", func() bool { return s.leader().links.Get("a").Inventory().Scheduling.GetScanning() == scanning })
			}
			report(true)
			ann := s.tenant("ann").instanceAPI
			for _, runner := range []string{"", "a"} {
				if _, err := ann.try(&startRequest{Npu: 1, Runner: runner}); !instanceio.LacksCapacity(err) {
					t.Errorf("with the runner %q, want a wait: %v", runner, err)
				}
			}
			refused(t, ann, &startRequest{Npu: 1, Runner: "b"}, "npu", false)
			refused(t, ann, labels(), "runnerSelector", false)
			report(false)
			refused(t, ann, chips(), "npu", false)
		})
	})
	t.Run("pools", func(t *testing.T) {
		virtual(t, func(t *testing.T) {
			s := startPoolSite(t, 1)
			ann := s.tenant("ann").instanceAPI
			refused(t, ann, chips(), "npu", false)
			refused(t, ann, labels(), "", false)
			s.add(newHost("a", 2))
			refused(t, ann, chips(), "npu", false)
			refused(t, ann, labels(), "runnerSelector", false)
		})
	})
}

func TestACommandThatNothingCanServeIsNotRetryable(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startSite(t, 1, "a", "b")
		api := rpc.NewExecutionServiceClient(bearer{s.fleet, s.mustToken(skerryv1.RoleAgent, "ann")}, fleetURL)
		refused := func(o *skerryv1.RunOptions, retryable bool) {
			t.Helper()
			_, err := try(t, api.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: o})
			if p := problem.Of(err); p.GetReason() != problem.NoRunner || p.GetRetryable() != retryable {
				t.Errorf("want retryable=%v: %v", retryable, p)
			}
		}
		refused(&skerryv1.RunOptions{Npu: 1}, false)
		refused(&skerryv1.RunOptions{RunnerSelector: []string{"kind=none"}}, false)
		s.lose(s.hosts["b"])
		refused(&skerryv1.RunOptions{Npu: 1}, false)
		withChip := s.add(newHost("c", 2))
		withChip.Report(&skerryv1.WatchWorkspacesResponse{Inventory: true, Capacity: &skerryv1.Capacity{}, Instances: withChip.Instances,
			Scheduling: &skerryv1.SchedulingReport{Chips: []*skerryv1.ChipGroup{{Kind: "fake", Count: 1}}}})
		waittest.Until(t, "the report", func() bool { return s.leader().links.Get("c").Inventory().Scheduling != nil })
		s.lose(withChip)
		refused(&skerryv1.RunOptions{Npu: 1}, true)
	})
}
