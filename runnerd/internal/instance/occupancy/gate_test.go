package occupancy

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"skerry.internal/proto/problem"
)

const (
	mib, gib = 1 << 20, 1 << 30
	step     = 250 * time.Millisecond
)

// site is a runner whose instances jump to their size at the age rise.
type site struct {
	Runner
	starts int
	gate   *Gate
	now    time.Time
	size   int64
	rise   time.Duration
}

func newSite(r Runner, size int64, rise time.Duration) *site {
	r.Free, r.Headroom = r.Memory, r.Memory/20
	return &site{Runner: r, gate: NewGate(), now: time.Unix(1, 0), size: size, rise: rise}
}

func (s *site) start(in Instance) bool {
	if in.Grouped = in.Group != ""; !in.Grouped {
		s.starts++
		in.Group = fmt.Sprint(s.starts)
	}
	if s.gate.Admit(s.Runner, in, s.now) != nil {
		return false
	}
	s.Live = append(s.Live, in)
	return true
}

func (s *site) fill(in Instance) (n int) {
	for s.start(in) {
		n++
	}
	return n
}

func (s *site) pass(t *testing.T, d time.Duration) {
	t.Helper()
	s.now, s.Free = s.now.Add(d), s.Memory
	for i := range s.Live {
		in := &s.Live[i]
		if in.Observed += d; in.Observed >= s.rise && in.Peak == 0 {
			in.Peak = s.size
		}
		s.Free -= in.Peak
	}
	if s.Free < 0 {
		t.Fatalf("%d instances of %d MiB ran out of memory", len(s.Live), s.size/mib)
	}
}

func (s *site) end(match func(Instance) bool) (n int) {
	s.Live = slices.DeleteFunc(s.Live, func(in Instance) bool {
		if match(in) {
			s.gate.Ended(in, s.now)
			n++
		}
		return match(in)
	})
	return n
}

func TestI10EachFamilyLeavesInstancesToTheNext(t *testing.T) {
	for _, c := range []struct {
		limits Runner
		want   []int
	}{
		{Runner{Max: 1152, Reserve: 115}, []int{1037, 58, 29, 14, 7, 4, 2, 1, 0}},
		{Runner{Max: 8, Reserve: 1}, []int{7, 1, 0}},
		{Runner{Max: 8}, []int{8, 0}},
	} {
		s := newSite(c.limits, 0, 0)
		for family, want := range c.want {
			if got := s.fill(Instance{Family: fmt.Sprint(family)}); got != want {
				t.Errorf("%+v: family %d got %d, want %d", c.limits, family, got, want)
			}
		}
	}
}

func TestABurstFillsTheMemoryAndNoMore(t *testing.T) {
	const life, rounds = 20 * time.Second, 10
	for _, c := range []struct {
		memory, size, request int64
		rise                  time.Duration
	}{
		{768 * mib, 200 * mib, 0, 5 * time.Second},
		{2 * gib, 50 * mib, 0, 5 * time.Second},
		{4 * gib, 900 * mib, gib, 5 * time.Second},
		{4 * gib, 200 * mib, 2 * gib, 5 * time.Second},
		{24 * gib, 300 * mib, 0, step},
		{24 * gib, 300 * mib, 0, 5 * time.Second},
		{128 * gib, 2 * gib, 0, step},
		{128 * gib, 2 * gib, 0, 5 * time.Second},
		{128 * gib, 2 * gib, 4 * gib, 5 * time.Second},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			s, done := newSite(Runner{Max: 1152, Memory: c.memory}, c.size, c.rise), 0
			for range rounds * life / step {
				s.fill(Instance{Request: c.request})
				s.pass(t, step)
				done += s.end(func(in Instance) bool { return in.Observed >= life })
			}
			if best := int(c.memory/c.size) * rounds; done < best*3/4 {
				t.Errorf("%d episodes of %d", done, best)
			}
		})
	}
}

func TestABurstOfIdleInstancesPausesOnce(t *testing.T) {
	s := newSite(Runner{Max: 1152, Memory: 22 * gib}, 2*mib, 0)
	for range settleTime/step + 1 {
		s.fill(Instance{})
		s.pass(t, step)
	}
	if len(s.Live) < 400 {
		t.Errorf("%d after the first have settled", len(s.Live))
	}
}

func TestOneInstanceSaysLittle(t *testing.T) {
	s := newSite(Runner{Max: 99, Memory: gib}, 2*mib, 0)
	s.start(Instance{})
	s.pass(t, time.Hour)
	if n := s.fill(Instance{}); n != 3 {
		t.Errorf("%d started after an idle one", n)
	}
	s = newSite(Runner{Max: 99, Memory: 24 * gib}, 15*gib, 0)
	s.start(Instance{})
	s.pass(t, settleTime)
	if s.start(Instance{}) || !s.start(Instance{Agent: "other"}) {
		t.Error("a large one must delay only its own agent")
	}
	s.size = mib
	s.pass(t, outlierTime)
	if !s.start(Instance{Request: 20 * gib}) {
		t.Error("a large one, or a generous limit, blocks for ever")
	}
}

// Every project asks for its first member before any asks for its second.
func TestGroupsThatHaveBegunFinish(t *testing.T) {
	for name, c := range map[string]struct {
		Runner
		size           int64
		services, most int
	}{
		"places":         {Runner{Max: 8}, 0, 2, 9},
		"reserve":        {Runner{Max: 8, Reserve: 1}, 0, 2, 8},
		"five services":  {Runner{Max: 8}, 0, 5, 12},
		"memory":         {Runner{Max: 99, Memory: gib}, 120 * mib, 2, 8},
		"only the spare": {Runner{Max: 99, Memory: gib}, 250 * mib, 3, 4},
	} {
		t.Run(name, func(t *testing.T) {
			s, left := newSite(c.Runner, c.size, 0), []string{"a", "b", "c", "d", "e", "f", "g", "h"}
			for range 600 {
				for _, group := range left {
					if s.members(group) < c.services && s.start(Instance{Group: group}) && len(s.Live) > c.most {
						t.Fatalf("%d are live", len(s.Live))
					}
				}
				s.pass(t, time.Second)
				left = slices.DeleteFunc(left, func(group string) bool {
					return s.members(group) == c.services && s.end(func(in Instance) bool { return in.Group == group }) > 0
				})
			}
			if len(left) > 0 {
				t.Errorf("%v never finish", left)
			}
		})
	}
}

func TestI10ALoanIsLimitedAndLeavesTheReserve(t *testing.T) {
	s := newSite(Runner{Max: 100, Reserve: 1}, 0, 0)
	s.start(Instance{Group: "a"})
	s.start(Instance{Group: "b"})
	s.fill(Instance{})
	if !s.start(Instance{Group: "a"}) || s.start(Instance{Group: "b"}) || !s.start(Instance{Agent: "bob", Family: "bob"}) {
		t.Error("want a loan to one group, and the reserve for another family")
	}
	if s.fill(Instance{Group: "a"}); len(s.Live) != 116 {
		t.Errorf("%d are live", len(s.Live))
	}
	s.end(func(in Instance) bool { return in.Group == "a" || in.Agent == "bob" })
	if !s.start(Instance{Group: "b"}) || s.start(Instance{}) {
		t.Error("want one free place")
	}
}

func TestADelayedStartHoldsUpOnlyItsOwnAgent(t *testing.T) {
	s := newSite(Runner{Max: 99, Memory: 24 * gib}, 0, 0)
	s.start(Instance{Request: 23 * gib})
	if s.start(Instance{Agent: "other"}) {
		t.Fatal("its limit was not kept")
	}
	s.Live[0].Delayed = growTime
	if s.start(Instance{}) || !s.start(Instance{Agent: "other"}) {
		t.Error("want only the other agent's start")
	}
}

func TestLargeInstancesDoNotHoldUpAStartForEver(t *testing.T) {
	s := newSite(Runner{Max: 99, Memory: 20 * gib}, 7*gib, 0)
	s.start(Instance{})
	s.start(Instance{})
	s.pass(t, time.Hour)
	var waited time.Duration
	for ; !s.start(Instance{}) && waited < 2*patience; waited += time.Second {
		s.pass(t, time.Second)
	}
	if waited != patience+time.Second {
		t.Errorf("waited %s", waited)
	}
}

func TestARefusalSaysWhatIsLacking(t *testing.T) {
	lacks := func(s *site, in Instance) string {
		in.Group = cmp.Or(in.Group, "new")
		wait := problem.Of(s.gate.Admit(s.Runner, in, s.now)).GetWait()
		return fmt.Sprint(wait.GetLacks(), " ", wait.GetPassed())
	}
	want := func(got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("lacks %q, want %q", got, want)
		}
	}
	s := newSite(Runner{Max: 4, Reserve: 1}, 0, 0)
	s.start(Instance{Family: "ann", Group: "a"})
	s.fill(Instance{Family: "ann"})
	want(lacks(s, Instance{Family: "ann"}), "share false")
	s.start(Instance{Family: "ann", Group: "a"})
	want(lacks(s, Instance{Family: "ann"}), "share false") // the loan leaves the place to others
	if places := s.gate.Places(s.Max, len(s.Live)); places != 1 || !s.start(Instance{Family: "bob"}) {
		t.Errorf("%d places for another family", places)
	}
	want(lacks(s, Instance{Family: "bob"}), "places false")

	s = newSite(Runner{Max: 99, Memory: 4 * gib}, gib, 0)
	s.Live = []Instance{{Agent: "bob", Age: time.Hour}, {Agent: "bob", Age: time.Minute}, {Agent: "bob", Age: time.Second}}
	s.pass(t, time.Minute)
	s.Live = append(s.Live, Instance{Agent: "ann", Age: time.Hour}) // it makes a burst, in which limits count
	large := Instance{Agent: "ann", Request: 2 * gib}
	for waited, passed := range map[time.Duration]bool{0: false, 2 * time.Second: false, 2 * time.Minute: true} {
		large.Waited = waited
		want(lacks(s, large), fmt.Sprint("memory ", passed))
	}
}

func TestMemoryThatBecomesFreeIsReportedOnce(t *testing.T) {
	s := newSite(Runner{Max: 99, Memory: gib}, 2*mib, 0)
	s.fill(Instance{})
	var waited time.Duration
	for ; !s.gate.Eased(s.Runner, s.now); waited += step {
		if waited > growTime {
			t.Fatal("idle instances have settled, and nothing was reported")
		}
		s.pass(t, step)
	}
	if waited != settleTime || s.gate.Eased(s.Runner, s.now) || !s.start(Instance{}) {
		t.Errorf("reported after %s; want one report, when a start fits", waited)
	}
}
