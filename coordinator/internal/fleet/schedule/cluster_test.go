package schedule

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// A report and a grant each take at most maxLag to arrive. Together that is less than PromiseLife.
const maxLag = 2 * time.Second

// job is a request, and what the scheduler cannot know of it.
type job struct {
	*Request
	length time.Duration
	// runners and arrives are set by a grant.
	runners []string
	arrives time.Time
	// mustBegin is the time of its earliest reservation, and idle how long it has waited beside free chips.
	mustBegin time.Time
	idle      time.Duration
	// oldest is what counts against maxOldest.
	oldest time.Duration
}

// modelClaim is a job's part on one runner, or a claim that has not passed the leader.
type modelClaim struct {
	Claim
	length, limit time.Duration
	ends          time.Time
}

type lateReport struct {
	Report
	arrives time.Time
}

// modelRunner leases its chips in the order of arrival. It continues while it is disconnected.
type modelRunner struct {
	name             string
	chips, perFamily int
	claims           []*modelClaim
	changed          bool
	reports          []lateReport
	// returns is when it reconnects, or zero if it is connected.
	returns time.Time
}

// leased counts the chips of a family, or of all for "".
func (r *modelRunner) leased(family string) (n int) {
	for _, c := range r.claims {
		if !c.Waiting && (family == "" || c.Family == family) {
			n += c.Chips
		}
	}
	return n
}

func (r *modelRunner) add(c *modelClaim) {
	c.Waiting = true
	r.claims, r.changed = append(r.claims, c), true
}

// step ends and begins leases.
func (r *modelRunner) step(now time.Time) {
	before := len(r.claims)
	r.claims = slices.DeleteFunc(r.claims, func(c *modelClaim) bool { return !c.Waiting && !c.ends.After(now) })
	r.changed = r.changed || len(r.claims) < before
	for _, c := range r.claims {
		switch {
		case !c.Waiting, r.perFamily > 0 && r.leased(c.Family)+c.Chips > r.perFamily:
		case r.leased("")+c.Chips > r.chips:
			return
		default:
			c.Waiting, c.ends, c.Until, r.changed = false, now.Add(c.length), limitFrom(now, c.limit), true
		}
	}
}

func (r *modelRunner) report() Report {
	out := Report{Free: r.chips - r.leased(""), Usable: r.chips, PerFamily: r.perFamily}
	for _, c := range r.claims {
		out.Claims = append(out.Claims, c.Claim)
	}
	return out
}

// cluster drives a State as the leader does: it plans only after a change, or at the deadline.
type cluster struct {
	t       *testing.T
	random  *rand.Rand
	state   *State
	now     time.Time
	runners []*modelRunner
	// waiting have no grant, and sent have one that has not reached their runners.
	waiting, sent []*job
	changed       bool
	deadline      time.Time
	ids           int
	// used has the chip-seconds that were granted to each project, family and agent.
	used map[accountKey]float64
	// planned is called with the jobs of each plan, before any of them uses its grant. It may be nil.
	planned func(map[string]Decision)
}

func newCluster(t *testing.T, seed uint64, sizes ...int) *cluster {
	c := &cluster{t: t, random: rand.New(rand.NewPCG(seed, 0)), state: New(), now: epoch, used: map[accountKey]float64{}}
	for i, size := range sizes {
		c.runners = append(c.runners, &modelRunner{name: string(rune('a' + i)), chips: size, changed: true})
	}
	return c
}

func (c *cluster) fatalf(format string, args ...any) {
	c.t.Helper()
	c.t.Fatalf("after %s: %s", c.now.Sub(epoch), fmt.Sprintf(format, args...))
}

func (c *cluster) runner(name string) *modelRunner { return c.runners[name[0]-'a'] }

func (c *cluster) upTo(d time.Duration) time.Duration {
	return time.Duration(c.random.IntN(int(d/time.Second)+1)) * time.Second
}

func (c *cluster) newID() string {
	c.ids++
	return fmt.Sprintf("%06d", c.ids)
}

// submit adds a job that any runner of its size may serve.
func (c *cluster) submit(party Party, chips int, length time.Duration) *job {
	j := &job{length: length, Request: &Request{ID: c.newID(), Party: party, Since: c.now, Chips: chips, Limit: 2 * length, ReserveAfter: time.Minute, Runners: [][]string{nil}}}
	for _, r := range c.runners {
		if r.chips >= chips {
			j.Runners[0] = append(j.Runners[0], r.name)
		}
	}
	c.waiting, c.changed = append(c.waiting, j), true
	return j
}

func (c *cluster) waitsOf(party Party) (n int) {
	for _, j := range c.waiting {
		if j.Party == party {
			n++
		}
	}
	return n
}

// tick is one second.
func (c *cluster) tick() {
	c.now = c.now.Add(time.Second)
	c.sent = slices.DeleteFunc(c.sent, c.deliver)
	for _, r := range c.runners {
		r.step(c.now)
		c.hear(r)
	}
	if due := !c.deadline.IsZero() && !c.deadline.After(c.now); due || c.changed {
		c.plan()
	}
}

// deliver reports whether a grant has arrived. The ranks of a gang have ids that the leader does not know.
func (c *cluster) deliver(j *job) bool {
	if j.arrives.After(c.now) {
		return false
	}
	for i, name := range j.runners {
		id := j.ID
		if i > 0 {
			id = c.newID()
		}
		c.runner(name).add(&modelClaim{Claim: Claim{ID: id, Party: j.Party, Chips: j.Chips}, length: j.length, limit: j.Limit})
		for _, key := range j.keys() {
			c.used[key] += float64(j.Chips) * j.length.Seconds()
		}
	}
	return true
}

// hear passes a runner's reports to the leader, late but in order.
func (c *cluster) hear(r *modelRunner) {
	if r.returns.After(c.now) {
		return
	}
	if r.changed || !r.returns.IsZero() {
		r.reports = append(r.reports, lateReport{r.report(), c.now.Add(c.upTo(maxLag))})
		r.changed, r.returns = false, time.Time{}
	}
	for len(r.reports) > 0 && !r.reports[0].arrives.After(c.now) {
		c.state.Report(c.now, r.name, r.reports[0].Report)
		r.reports, c.changed = r.reports[1:], true
	}
}

// disconnect makes the jobs that have not reached the runner wait again.
func (c *cluster) disconnect(r *modelRunner, d time.Duration) {
	r.returns, r.reports, c.changed = c.now.Add(d), nil, true
	c.state.Forget(c.now, r.name)
	c.sent = slices.DeleteFunc(c.sent, func(j *job) bool {
		lost := slices.Contains(j.runners, r.name)
		if lost {
			c.state.Withdraw(c.now, j.ID)
			c.waiting = append(c.waiting, j)
		}
		return lost
	})
}

func (c *cluster) plan() {
	var requests []*Request
	for _, j := range c.waiting {
		requests = append(requests, j.Request)
	}
	decisions := c.state.Plan(c.now, requests)
	c.changed, c.deadline = false, c.state.Deadline(c.now, requests)
	if c.planned != nil {
		c.planned(decisions)
	}
	c.waiting = slices.DeleteFunc(c.waiting, func(j *job) bool {
		if decisions[j.ID].Runners == nil {
			return false
		}
		j.runners, j.arrives = c.state.Take(j.ID).Runners, c.now.Add(c.upTo(maxLag))
		c.sent, c.changed = append(c.sent, j), true
		return true
	})
}
