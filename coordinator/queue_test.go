package coordinator

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/coordinatortest"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// asker starts instances in the ways of the different clients. Each start has its name as a label.
type asker struct {
	instanceAPI
	queue     *instanceio.Queue
	placement rpc.InstancePlacementServiceClient
}

func newAsker(t testing.TB, http connect.HTTPClient, url, token string) asker {
	b := bearer{http, token}
	return asker{instanceAPI{rpc.NewInstanceServiceClient(b, url), t}, &instanceio.Queue{API: rpc.NewStartQueueServiceClient(b, url)}, rpc.NewInstancePlacementServiceClient(b, url)}
}

func (f *fleet) asker(agent string) asker {
	return newAsker(f.t, f, fleetURL, f.mustToken(skerryv1.RoleAgent, agent))
}

func namedStart(name string) *skerryv1.StartInstanceRequest {
	return &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Labels: map[string]string{"name": name}}, IdempotencyKey: name, WaitMs: new(uint32(0))}
}

// listener waits in AwaitTurns.
func (a asker) listener(ctx context.Context, req *skerryv1.StartInstanceRequest) {
	_ = a.queue.Do(instanceio.WithPatience(ctx, time.Hour), func(error) {}, func() error {
		_, err := a.StartInstance(ctx, connect.NewRequest(req))
		return err
	})
}

// polling repeats its call after a pause, as released clients do.
func (a asker) polling(wait, every time.Duration) func(context.Context, *skerryv1.StartInstanceRequest) {
	return func(ctx context.Context, req *skerryv1.StartInstanceRequest) {
		for req.WaitMs = new(uint32(wait.Milliseconds())); ; {
			if _, err := a.StartInstance(ctx, connect.NewRequest(req)); err == nil || !pause.For(ctx, every) {
				return
			}
		}
	}
}

// everyClient has a current listener, a released one, an API caller, and last the released CLI, which has no key.
func (a asker) everyClient() []func(context.Context, *skerryv1.StartInstanceRequest) {
	keyless := func(ctx context.Context, req *skerryv1.StartInstanceRequest) {
		req.IdempotencyKey = ""
		a.polling(time.Second, time.Second/2)(ctx, req)
	}
	return []func(context.Context, *skerryv1.StartInstanceRequest){a.listener, a.polling(0, 5*time.Second), a.polling(30*time.Second, 0), keyless}
}

// waiting returns the agent's rows of skerry status.
func (a asker) waiting() (rows []string) {
	for _, s := range call(a.t, a.placement.ListWaitingStarts, &skerryv1.ListWaitingStartsRequest{}).GetStarts() {
		rows = append(rows, fmt.Sprint(s.GetCount(), " at ", s.GetPosition(), ", ", s.GetWants(), ", ", s.GetWaitingFor()))
	}
	return rows
}

// ask starts count instances in turn through some clients, and returns their names.
func ask(t *testing.T, prefix string, count int, clients ...func(context.Context, *skerryv1.StartInstanceRequest)) (names []string) {
	for n := range count {
		names = append(names, fmt.Sprint(prefix, n))
		go clients[n%len(clients)](t.Context(), namedStart(names[n]))
		time.Sleep(100 * time.Millisecond) // their order is beyond doubt
	}
	return names
}

// serve ends one instance after another, and returns the names of all that the runner has started.
func serve(r *coordinatortest.Runner, from, count int) (names []string) {
	for n := from; n < count; n++ {
		for waited := 0; len(r.StartedInstances()) <= n && waited < 100; waited++ {
			time.Sleep(200 * time.Millisecond) // until the next has started
		}
		if all := r.StartedInstances(); len(all) > n {
			r.EndInstance(all[n].GetId())
		}
	}
	for _, i := range r.StartedInstances() {
		names = append(names, i.GetSpec().GetLabels()["name"])
	}
	return names
}

func wantOrder(t *testing.T, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("started\n%q, want\n%q", got, want)
	}
}

func TestStartsBeginOldestFirstWhicheverClientAsks(t *testing.T) {
	for name, level := range map[string]uint32{"current runner": 7, "released runner": 6} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				f, r := startFleet(t, 1), instanceRunner("r1", 2)
				r.APILevel = level
				f.attach(r)
				want := ask(t, "s", 25, f.asker("ann").everyClient()...)
				time.Sleep(time.Minute) // every client repeats its call
				wantOrder(t, serve(r, 0, 25), want)
			})
		})
	}
}

func TestAgentsTakeTurnsAndSeeTheirPositions(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f, r := startFleet(t, 1), instanceRunner("r1", 1)
		f.attach(r)
		ann, bob := f.asker("ann"), f.asker("bob")
		ask(t, "a", 5, ann.listener)
		ask(t, "b", 2, bob.listener)
		impatient, leave := context.WithCancel(t.Context())
		large := namedStart("large")
		large.Spec.Memory, large.Spec.Cpus = "2G", 1
		go bob.listener(impatient, large)
		time.Sleep(time.Minute) // every client repeats its call
		want := []string{"2 at 2, 1 place, capacity: the runner is full", "1 at 6, 1 place, 1 CPU, 2.0 GiB of memory, capacity: the runner is full"}
		wantOrder(t, bob.waiting(), want)
		leave()
		time.Sleep(8 * time.Second) // the list keeps a start for its lease
		wantOrder(t, bob.waiting(), want[:1])
		wantOrder(t, serve(r, 0, 7), strings.Fields("a0 a1 b0 a2 b1 a3 a4"))
		wantOrder(t, bob.waiting(), nil)
	})
}

func TestStartsKeepTheirPlacesUnderANewLeader(t *testing.T) {
	for name, c := range map[string]struct {
		nodes, clients int
		away           time.Duration
	}{"a follower takes over": {3, 3, 0}, "the only coordinator restarts": {1, 1, 0}, "it is away for long": {1, 1, time.Minute}} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				f, r := startFleet(t, c.nodes), instanceRunner("r1", 1)
				f.attach(r)
				want := ask(t, "s", 13, f.asker("ann").everyClient()[:c.clients]...)
				time.Sleep(12 * time.Second) // every client repeats its call
				old := f.leader()
				old.kill()
				r.EndInstance(r.StartedInstances()[0].GetId())
				time.Sleep(c.away) // no coordinator runs
				old.start()
				wantOrder(t, serve(r, 1, 13), want)
				least := 12*time.Second + c.away
				if got := time.Duration(r.StartedInstances()[1].GetStartTimes().GetQueueMs()) * time.Millisecond; got < least {
					t.Errorf("the record has %s in the queue, want at least %s", got, least)
				}
			})
		})
	}
}

func TestStartsKeepTheirPlacesWhileTheirRunnerRestarts(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f, r := startFleet(t, 1), instanceRunner("r1", 1)
		stop := f.attach(r)
		want := ask(t, "s", 13, f.asker("ann").listener)
		stop()
		r.EndInstance(r.StartedInstances()[0].GetId())
		time.Sleep(5 * time.Second) // their calls fail
		f.attach(r)
		wantOrder(t, serve(r, 1, 13), want)
	})
}

func TestStartsStayListedWhileTheirRunnerIsAway(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f, r := startFleet(t, 1), instanceRunner("r1", 1)
		stop, ann, bob := f.attach(r), f.asker("ann"), f.asker("bob")
		ask(t, "s", 3, ann.listener)
		impatient, leave := context.WithCancel(t.Context())
		go ann.listener(impatient, namedStart("impatient"))
		time.Sleep(time.Second) // it waits too
		stop()
		time.Sleep(time.Minute) // their calls fail
		const away = ` at 0, 1 place, runner "r1" is unreachable and may already have an instance with this idempotency key`
		wantOrder(t, ann.waiting(), []string{"3" + away})
		wantOrder(t, bob.waiting(), nil)
		leave()
		time.Sleep(8 * time.Second) // the list keeps a start for its lease
		wantOrder(t, ann.waiting(), []string{"2" + away})
		f.attach(r)
		time.Sleep(5 * time.Second) // they call again
		wantOrder(t, ann.waiting(), []string{"2 at 1, 1 place, capacity: the runner is full"})
	})
}

// The runner fails while it is the oldest start's turn, and returns with a free place just before the others call.
func TestAStartKeepsItsTurnWhileItsRunnerIsAway(t *testing.T) {
	for _, kind := range []string{"new key", "known key", "resume"} {
		for _, away := range []time.Duration{8 * time.Second, 2 * time.Minute} {
			t.Run(fmt.Sprint(kind, " for ", away), func(t *testing.T) {
				virtual(t, func(t *testing.T) {
					f, r := startFleet(t, 1), instanceRunner("r1", 1)
					stop, ann := f.attach(r), f.asker("ann")
					stopped := ann.stop(ann.start(namedStart("stopped")).GetId()).GetId()
					blocker := ann.start(namedStart("blocker")).GetId()
					call := func(name string) error {
						if name == "old" && kind == "resume" {
							return ann.resume(stopped)
						}
						req := namedStart(name)
						req.Runner, req.FirstUse = "r1", kind == "new key"
						_, err := ann.try(req)
						return err
					}
					refused := func(names ...string) {
						t.Helper()
						for _, name := range names {
							if call(name) == nil {
								t.Fatalf("%s has started", name)
							}
							time.Sleep(time.Second) // each calls regularly
						}
					}
					refused("old", "young", "old", "young", "old")
					r.EndInstance(blocker)
					time.Sleep(500 * time.Millisecond) // the runner reports the place
					stop()
					for range away / (2 * time.Second) {
						refused("young", "old")
					}
					f.attach(r)
					refused("young")
					if err := call("old"); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}

func TestANewRunnerServesTheQueueFirst(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f, second := startFleet(t, 1), instanceRunner("r2", 3)
		f.attach(instanceRunner("r1", 1))
		ann := f.asker("ann")
		want := ask(t, "s", 5, ann.listener)
		ask(t, "late", 1, ann.polling(0, 0))
		f.attach(second)
		time.Sleep(time.Second) // it takes what fits
		wantOrder(t, serve(second, 0, 0), want[1:4])
	})
}

func TestAResumeWaitsWithTheStarts(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f, r := startFleet(t, 1), instanceRunner("r1", 1)
		f.attach(r)
		ann := f.asker("ann")
		stopped := ann.stop(ann.start(namedStart("stopped")).GetId()).GetId()
		ask(t, "before", 2, ann.listener)
		go func() { _ = ann.queue.Do(t.Context(), func(error) {}, func() error { return ann.resume(stopped) }) }()
		time.Sleep(time.Second) // the resume waits
		ask(t, "after", 1, ann.listener)
		serve(r, 1, 3)
		time.Sleep(time.Minute) // the last start would have begun
		if state, started := ann.get(stopped).GetState(), serve(r, 0, 0); state != skerryv1.InstanceRunning || len(started) != 3 {
			t.Errorf("it is %s after %q", state, started)
		}
	})
}

func TestAWaitingStartLearnsThatItsRunnerDrains(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 1)
		f.attach(instanceRunner("r1", 1))
		ann, req, result := f.asker("ann"), namedStart("second"), make(chan error)
		ann.start(namedStart("first"))
		req.Runner, req.WaitMs = "r1", nil
		go func() {
			_, err := ann.try(req)
			result <- err
		}()
		time.Sleep(time.Second) // the start waits
		runners, began := rpc.NewRunnerServiceClient(bearer{f, f.admin}, fleetURL), time.Now()
		must[skerryv1.DrainRunnerResponse](t)(runners.DrainRunner(t.Context(), connect.NewRequest(&skerryv1.DrainRunnerRequest{Runner: "r1"})))
		if err := <-result; problem.Of(err).GetReason() != problem.RunnerDraining || time.Since(began) > time.Second {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

func TestAGroupThatExceedsAQuotaPassesTheGroupsThatWaitForIt(t *testing.T) {
	for _, name := range []string{"listener", "polling"} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				s := startSite(t, 1)
				s.add(newHost("one", 10))
				ann, usage := s.asker("ann"), rpc.NewUsageServiceClient(bearer{s.fleet, s.admin}, fleetURL)
				call(t, usage.SetQuota, &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "ann", Instances: new(uint32(4))}})
				client := ann.listener
				if name == "polling" {
					client = ann.polling(0, 150*time.Millisecond)
				}
				for _, group := range []string{"a", "b", "b", "c", "c"} { // the last exceeds the quota
					ann.start(memberOf(group, ""))
				}
				for _, group := range []string{"a", "b", "c"} {
					req := namedStart(group)
					req.Spec.Group = group
					go client(t.Context(), req)
					time.Sleep(2 * time.Second)
				}
				time.Sleep(time.Minute)
				var started []string
				for _, in := range ann.list(&skerryv1.ListInstancesRequest{}).GetInstances() {
					if in.GetIdempotencyKey() != "" {
						started = append(started, in.GetSpec().GetGroup())
					}
				}
				wantOrder(t, started, []string{"c"})
			})
		})
	}
}

func TestAwaitTurnsChecksItsRequest(t *testing.T) {
	virtual(t, func(t *testing.T) {
		api := startFleet(t, 1).asker("ann").queue.API
		for field, reqs := range map[string][]*skerryv1.AwaitTurnsRequest{
			"tickets":  {{Tickets: []uint64{0}, WaitedMs: []uint64{0}}, {Tickets: make([]uint64, 32769)}},
			"waitedMs": {{Tickets: []uint64{1}}},
			"waitMs":   {{WaitMs: new(uint32(30001))}},
		} {
			for _, req := range reqs {
				if _, err := api.AwaitTurns(t.Context(), connect.NewRequest(req)); problem.Of(err).GetField() != field {
					t.Errorf("want an error for %s: %v", field, err)
				}
			}
		}
		res, err := api.AwaitTurns(t.Context(), connect.NewRequest(&skerryv1.AwaitTurnsRequest{Tickets: []uint64{5}, WaitedMs: []uint64{1 << 63}}))
		if err != nil || !slices.Equal(res.Msg.GetDue(), []uint64{5}) {
			t.Errorf("an unknown ticket is not due: %v", err)
		}
	})
}
