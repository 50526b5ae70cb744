package coordinator

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var scheduleSeed = flag.Uint64("schedule-seed", 0, "run only this seed of TestRandomSchedules")

// TestRandomSchedules makes requests while coordinators, runners and pilots crash or are cut off.
// A seed fixes the requests, the faults and their lengths. The order of goroutines and Raft's
// timeouts still vary, so a failing seed may need -count.
//
//skerry:test slow
func TestRandomSchedules(t *testing.T) {
	first, last := uint64(1), suitetest.Size[uint64](3, 90)
	if *scheduleSeed != 0 {
		first, last = *scheduleSeed, *scheduleSeed
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				defer func() {
					if t.Failed() {
						t.Logf("repeat with: go test ./coordinator -run TestRandomSchedules -schedule-seed %d -v", seed)
					}
				}()
				newSchedule(t, seed).run()
			})
		})
	}
}

// workload makes requests during a schedule, and checks what became of them.
type workload interface {
	// request draws its choices, and returns what makes the calls. That runs beside others until ctx ends.
	request(random *rand.Rand) func(ctx context.Context)
	// check runs when all faults are over and all requests have returned.
	check()
}

// workloads has a constructor for each. Add one for a further check.
var workloads = []func(*schedule) workload{newEpisodes, newCommands, newTokens, newQueued}

// fault injects one, and returns what ends it. choice selects its victim.
type fault func(s *schedule, choice int) (end func())

// faults are grouped by victim. A round has at most one of each group, so a majority of three coordinators stays.
var faults = [][]fault{
	{crashLeader, crashLeader, cutOffLeader, cutOffWritingLeader, cutOffWritingLeader, crashMember, muteMember},
	{crashRunner, cutOffRunner, drainRunner, fillStorage},
	{killPilot, killPilot, retirePilot, retirePilot, cutOffPilot},
}

const (
	rounds = 6
	// patience is how long a client repeats a call.
	patience = 20 * time.Second
)

// schedule is one run. Only its own goroutine draws random numbers and injects faults.
type schedule struct {
	*site
	random    *rand.Rand
	workloads []workload
	requests  sync.WaitGroup
	// pilots are those that take work. killed are those whose data was destroyed.
	pilots, killed []*host
	// leading is the leader at the start of the round.
	leading *node
	// reconnections are the times at which the clients regained a leader that had kept running without them.
	reconnections []time.Time
}

// newSchedule has one coordinator for every third seed, and three otherwise.
func newSchedule(t *testing.T, seed uint64) *schedule {
	members := 3
	if seed%3 == 0 {
		members = 1
	}
	s := &schedule{site: startPoolSite(t, members), random: rand.New(rand.NewPCG(seed, 0))}
	s.prepare = func(h *host) { h.latency = 300 * time.Millisecond }
	for _, newWorkload := range workloads {
		s.workloads = append(s.workloads, newWorkload(s))
	}
	s.add(newHost("one", 3))
	s.add(newHost("two", 3))
	return s
}

func (s *schedule) run() {
	defer s.requests.Wait()
	for range rounds {
		s.settle()
		s.work(time.Second)
		var ends []func()
		for _, group := range faults {
			inject, choice := group[s.random.IntN(len(group))], s.random.IntN(60)
			if s.random.IntN(3) > 0 {
				ends = append(ends, inject(s, choice))
			}
		}
		s.work(time.Duration(1+s.random.IntN(8)) * time.Second)
		for _, end := range ends { // the coordinators first, because other faults end by a call
			end()
		}
	}
	s.requests.Wait()
	s.settle()
	for _, w := range s.workloads {
		w.check()
	}
}

// work starts requests for a while.
func (s *schedule) work(length time.Duration) {
	for length > 0 {
		s.request(s.workloads[s.random.IntN(len(s.workloads))])
		pause := time.Duration(s.random.IntN(400)) * time.Millisecond
		time.Sleep(pause)
		length -= pause
	}
}

func (s *schedule) request(w workload) {
	do := w.request(s.random)
	s.requests.Go(func() {
		ctx, cancel := context.WithTimeout(s.t.Context(), 2*patience)
		defer cancel()
		do(ctx)
	})
}

// settle waits until all agree on a leader, which has all runners and two pilots.
func (s *schedule) settle() {
	s.t.Helper()
	waittest.Until(s.t, "all follow one leader", func() bool {
		s.leading = s.leader()
		return !slices.ContainsFunc(s.followers(), func(n *node) bool { return n.leadership.LeaderEndpoint() != s.leading.cfg.Advertise })
	})
	for _, h := range append(s.permanent(), s.pilots...) {
		s.awaitRunner(h.name)
	}
	waittest.Until(s.t, "the other pilots have ended", func() bool { return len(s.leader().state.Read().PilotsOf("cpu")) == len(s.pilots) })
	for len(s.pilots) < 2 {
		s.pilots = append(s.pilots, s.pilot(4, 0))
	}
}

func (s *schedule) permanent() []*host {
	return []*host{s.hosts["one"], s.hosts["two"], s.hosts["store"]}
}

func (s *schedule) logf(format string, args ...any) {
	s.t.Helper()
	s.t.Logf(time.Now().UTC().Format("04:05.000 ")+format, args...)
}

func (s *schedule) crash(n *node) func() {
	s.logf("%s crashes", n.name)
	n.kill()
	return n.start
}

func (s *schedule) cutOff(name string) func() {
	s.logf("%s is cut off", name)
	s.isolate(name)
	return func() { s.rejoin(name) }
}

func crashLeader(s *schedule, _ int) func()  { return s.crash(s.leading) }
func cutOffLeader(s *schedule, _ int) func() { return s.cutOff(s.leading.name) }

// cutOffWritingLeader comes between a write's checks and its commit, which otherwise take no time.
func cutOffWritingLeader(s *schedule, _ int) func() {
	s.leading.disk.hang()
	defer s.leading.disk.release()
	for _, w := range s.workloads {
		s.request(w)
	}
	time.Sleep(100 * time.Millisecond)
	return s.cutOff(s.leading.name)
}

func crashMember(s *schedule, choice int) func() {
	return s.crash(s.node(s.order[choice%len(s.order)]))
}

// muteMember is a one-way partition.
func muteMember(s *schedule, choice int) func() {
	name := s.order[choice%len(s.order)]
	s.logf("nobody hears %s", name)
	s.cutWay(name, "*")
	isolatesClients := s.node(name) != s.leading && s.node(name).cfg.Listen == s.clientsAddress()
	return func() {
		s.rejoin(name)
		if isolatesClients {
			s.reconnections = append(s.reconnections, time.Now())
		}
	}
}

// crashRunner restarts it with its data, as I2 promises.
func crashRunner(s *schedule, choice int) func() {
	h := s.permanent()[choice%3]
	s.logf("%s crashes", h.name)
	h.kill()
	return h.start
}

func cutOffRunner(s *schedule, choice int) func() { return s.cutOff(s.permanent()[choice%3].name) }
func cutOffPilot(s *schedule, choice int) func()  { return s.cutOff(s.pilots[choice%2].name) }

func drainRunner(s *schedule, choice int) func() {
	name := s.permanent()[choice%2].name
	s.logf("%s is drained", name)
	var asked sync.WaitGroup
	asked.Go(func() { // it may fail with the leader
		_, _ = try(s.t, s.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: name, Migrate: true, DeadlineS: new(uint32(0))})
	})
	return func() {
		asked.Wait()
		waittest.For(s.t, "the end of the cordon", func() error {
			_, err := try(s.t, s.runners.UncordonRunner, &skerryv1.UncordonRunnerRequest{Runner: name})
			return err
		})
	}
}

func fillStorage(s *schedule, _ int) func() {
	s.logf("the storage runner is full")
	s.hosts["store"].SetDiskFull(true)
	return func() { s.hosts["store"].SetDiskFull(false) }
}

func (s *schedule) takePilot(choice int) *host {
	h := s.pilots[choice%2]
	s.pilots = slices.DeleteFunc(s.pilots, func(other *host) bool { return other == h })
	return h
}

func killPilot(s *schedule, choice int) func() {
	h := s.takePilot(choice)
	s.logf("%s is killed", h.name)
	h.kill()
	s.killed = append(s.killed, h)
	return func() { s.endPilot(h, true) }
}

func retirePilot(s *schedule, choice int) func() {
	h := s.takePilot(choice)
	s.logf("%s leaves", h.name)
	s.requests.Go(func() { // it may fail with the leader
		_, _ = try(s.t, s.pools.EndPilot, &skerryv1.EndPilotRequest{Pilot: h.name})
	})
	return func() { s.endPilot(h, false) }
}
