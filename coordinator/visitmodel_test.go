package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxIdle is how long a command may wait beside a free runner. A large workspace has largeCopy more for each
	// runner that it can visit, because it copies to one at a time, and others can take that one meanwhile.
	maxIdle   = 2 * time.Second
	largeCopy = 3 * time.Second
	// visitStep is the time between two looks at the waits.
	visitStep = 250 * time.Millisecond
	// afterFaults outlasts the time for which a workspace avoids a runner that has failed it.
	afterFaults = 45 * time.Second
)

// trappedMethods are the steps of a visit.
var trappedMethods = []string{"HoldExecution", "AssignHeld", "RunShell", "RunShell", "EndHeld", "ListHeld", "FindExecution", "AwaitAgentIdle", "WriteFile",
	"OfferReplica", "PullReplica", "AdoptWorkspace", "AdoptWorkspace", "FenceWorkspaces", "EraseWorkspace", "ExportExecution", "ImportExecution"}

// visitModel is one run. Only its own goroutine draws random numbers and injects faults.
type visitModel struct {
	*visitSite
	random *rand.Rand
}

// TestRandomVisits runs commands and writes before, during and after faults. A seed fixes the requests and
// the faults, but not the order of goroutines, so a failing one may need -count. -schedule-seed selects one.
//
//skerry:test slow
func TestRandomVisits(t *testing.T) {
	first, last := uint64(1), suitetest.Size[uint64](3, 60)
	if *scheduleSeed != 0 {
		first, last = *scheduleSeed, *scheduleSeed
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			virtual(t, func(t *testing.T) { newVisitModel(t, seed).run() })
		})
	}
}

// newVisitModel has three coordinators for every third seed, and one otherwise.
func newVisitModel(t *testing.T, seed uint64) *visitModel {
	members := 1
	if seed%3 == 0 {
		members = 3
	}
	s := startVisitSite(t, members, seed)
	s.space("ann", "a", true, false)
	s.space("bob", "b", true, false)
	s.space("cy", "b", true, true)
	s.space("di", "b", true, false)
	s.space("di", "c", false, false)
	return &visitModel{visitSite: s, random: rand.New(rand.NewPCG(seed, 0))}
}

func (m *visitModel) run() {
	defer m.pending.Wait()
	m.work(20*time.Second, true)
	for range 8 {
		end := m.inject()
		m.work(time.Duration(1+m.random.IntN(8))*time.Second, false)
		end()
	}
	m.lock.Lock()
	for _, h := range m.hosts {
		clear(h.traps)
	}
	m.lock.Unlock()
	time.Sleep(afterFaults)
	m.logf("all is healed")
	m.work(10*time.Second, true)
	m.checkEnd()
	m.lock.Lock()
	defer m.lock.Unlock()
	m.logf("%d ops have made %d moves", len(m.ops), m.adoptions)
	if m.adoptions == 0 {
		m.errorf("no workspace has moved")
	}
}

func (m *visitModel) oneIn(n int) bool { return m.random.IntN(n) == 0 }

// inject sets some traps, and begins a fault. It returns what ends that.
func (m *visitModel) inject() (end func()) {
	m.lock.Lock()
	for range 3 {
		trap := linkTrap{served: !m.oneIn(3), length: []time.Duration{200 * time.Millisecond, time.Second, 8 * time.Second}[m.random.IntN(3)]}
		m.hosts[m.random.IntN(len(m.hosts))].traps[trappedMethods[m.random.IntN(len(trappedMethods))]] = trap
	}
	m.lock.Unlock()
	h, leader := m.hosts[m.random.IntN(len(m.hosts))], m.leader()
	switch kind := m.random.IntN(8); kind {
	case 0:
		m.logf("%s crashes", leader.name)
		leader.kill()
		return leader.start
	case 1:
		m.logf("%s crashes", h.name)
		h.kill()
		return h.start
	case 2, 3:
		name := []string{h.name, leader.name}[kind-2]
		m.logf("%s is cut off", name)
		m.isolate(name)
		return func() { m.rejoin(name) }
	}
	return func() {}
}

// work starts an op about each second.
func (m *visitModel) work(length time.Duration, healthy bool) {
	for ; length > 0; length -= visitStep {
		if m.oneIn(4) {
			w := m.spaces[m.random.IntN(len(m.spaces))]
			m.do(w, m.randomOp(w))
		}
		time.Sleep(visitStep)
		if healthy {
			m.checkWaits()
		}
	}
}

func (m *visitModel) randomOp(w *lineSpace) *lineOp {
	op := &lineOp{write: m.oneIn(5), concurrent: m.oneIn(4), named: m.oneIn(8) || !w.usual}
	if op.write {
		return op
	}
	op.chips, op.cancel, op.length = uint32(m.random.IntN(3)), m.oneIn(8), time.Duration(50+m.random.IntN(4000))*time.Millisecond
	if op.named {
		op.chips = min(op.chips, m.host(w.home).chips)
	} else if m.oneIn(5) {
		op.rack = []string{"x", "y"}[m.random.IntN(2)]
	}
	return op
}

// checkWaits looks at the oldest waiting command of each workspace in which nothing runs.
func (m *visitModel) checkWaits() {
	m.lock.Lock()
	defer m.lock.Unlock()
	for _, w := range m.spaces {
		var first *lineOp
		for _, op := range w.ops {
			waits := op.id != "" && op.ranOn == "" && !skerryv1.Terminal(m.host(w.home).stateOf(op.id))
			if waits && (first == nil || op.id < first.id) {
				first = op
			}
		}
		if first == nil {
			continue
		}
		free := slices.IndexFunc(m.hosts, func(h *chipHost) bool { return m.eligible(first, h) && first.chips <= h.free() })
		first.idle += visitStep
		if free < 0 || slices.ContainsFunc(w.ops, func(op *lineOp) bool { return op.running }) {
			first.idle = 0
		}
		limit := maxIdle
		if w.ops[0].large {
			limit += 2 * largeCopy
		}
		if first.idle == limit {
			m.errorf("%s has waited for %s, although %s is free", first.line, limit, m.hosts[free].name)
		}
	}
}

func (h *chipHost) stateOf(id string) string {
	if x := h.journal[id]; x != nil {
		return x.record.GetState()
	}
	return ""
}

// checkEnd runs when all is healed. It waits until the workspaces' commands have ended, and they are at home.
func (s *visitSite) checkEnd() {
	s.pending.Wait()
	until := time.Now().Add(3 * time.Minute)
	for _, w := range s.spaces {
		for _, op := range w.ops {
			if op.id != "" {
				s.checkVerdict(op, until)
			}
		}
	}
	for len(s.leader().state.Read().Visitors()) > 0 && time.Now().Before(until) {
		time.Sleep(time.Second)
	}
	time.Sleep(15 * time.Second) // old copies are erased
	for _, w := range s.spaces {
		s.checkSpace(w)
	}
}

func (s *visitSite) checkVerdict(op *lineOp, until time.Time) {
	var x *skerryv1.Execution
	var err error
	for !skerryv1.Terminal(x.GetState()) && (x == nil && err == nil || time.Now().Before(until)) {
		if err != nil {
			time.Sleep(time.Second)
		}
		var res *skerryv1.GetExecutionResponse
		res, err = try(s.t, op.space.executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: op.id, WaitMs: new(uint32(5000))})
		x = res.GetExecution()
	}
	s.lock.Lock()
	defer s.lock.Unlock()
	completed, cancelled := x.GetState() == skerryv1.StateCompleted, x.GetState() == skerryv1.StateCancelled
	if completed != op.appended || !completed && !(cancelled && op.cancel) {
		s.errorf("%s has run on %q, and its record is {%v} (%v)", op.line, op.ranOn, x, err)
	}
}

func (s *visitSite) checkSpace(w *lineSpace) {
	view := s.leader().state.Read()
	ws := view.WorkspaceNamed(w.agent, w.home)
	if ws.GetRunner() != w.home || ws.GetRestore() != nil {
		s.errorf("the workspace of %s is not on %s: %v", w.agent, w.home, ws)
	}
	if branches := view.BranchesOfWorkspace(ws.GetId()); len(branches) >= len(s.hosts) {
		s.errorf("the workspace of %s has more than one branch for each other runner: %v", w.agent, branches)
	}
	res, err := try(s.t, w.files.ReadFile, &skerryv1.ReadFileRequest{Workspace: &skerryv1.WorkspaceSelector{Runner: w.home}, Path: "lines"})
	var want []string
	s.lock.Lock()
	defer s.lock.Unlock()
	for _, op := range w.ops {
		if op.appended || op.write && !op.acknowledged.IsZero() {
			want = append(want, op.line)
		}
	}
	if got := strings.Fields(res.GetText()); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		s.errorf("I11: the workspace of %s has %q (%v), want %q", w.agent, got, err, want)
	}
}
