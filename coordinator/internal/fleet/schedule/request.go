package schedule

import (
	"slices"
	"time"
)

// Request is one wait for capacity.
type Request struct {
	ID string
	Party
	// FamilyWeight is its family's weight within the project. 0 means 1.
	FamilyWeight float64
	Since        time.Time
	// Priority orders only an agent's own requests.
	Priority int
	// Chips is how many it needs on each of Nodes runners. 0 nodes mean 1.
	Chips, Nodes int
	// Limit is how long it may hold them, or 0 if that is unknown.
	Limit time.Duration
	// ReserveAfter is how long smaller requests may pass it.
	ReserveAfter time.Duration
	// Runners could be its first node, in tiers of preference. Others could be its other nodes.
	Runners [][]string
	Others  []string
}

func (r *Request) nodes() int { return max(r.Nodes, 1) }

func (r *Request) age() time.Time { return r.Since.Add(-time.Duration(r.Priority) * priorityAge) }

// Overdue reports whether it has waited for its ReserveAfter.
func (r *Request) Overdue(now time.Time) bool { return now.Sub(r.Since) >= r.ReserveAfter }

// Precedes reports whether it comes before another request of its agent.
func (r *Request) Precedes(other *Request) bool { return byAge(r, other) < 0 }

// accepts reports whether runners, of which the first is its first node, are among its own.
func (r *Request) accepts(runners []string) bool {
	first := slices.ContainsFunc(r.Runners, func(tier []string) bool { return slices.Contains(tier, runners[0]) })
	foreign := slices.ContainsFunc(runners[1:], func(name string) bool { return !slices.Contains(r.Others, name) })
	return first && !foreign && len(runners) == r.nodes()
}

// Decision is what a plan says of a request.
type Decision struct {
	// Runners are promised to it, with its first node first. Without them it waits.
	Runners []string
	// Busy says that it must wait in the queues of those runners.
	Busy bool
	// Position counts from 1 among the requests that wait.
	Position int
	// Reserved are the runners whose chips are kept for it.
	Reserved []string
	// Fitting counts those of a gang's runners that have its chips free.
	Fitting int
	// Obstacle is why it cannot have chips that are free.
	Obstacle Obstacle
}

// Obstacle keeps a request from free chips.
type Obstacle int

// The obstacles.
const (
	NoObstacle Obstacle = iota
	// KeptForOther says that an earlier request has reserved them.
	KeptForOther
	// FamilyLimit says that its family holds as many as it may on that runner.
	FamilyLimit
)

// Equal reports whether two decisions are the same.
func (d Decision) Equal(other Decision) bool {
	sameRunners := slices.Equal(d.Runners, other.Runners) && slices.Equal(d.Reserved, other.Reserved)
	sameWait := d.Position == other.Position && d.Fitting == other.Fitting && d.Obstacle == other.Obstacle
	return sameRunners && sameWait && d.Busy == other.Busy
}

// Report is what a runner says of its chips.
type Report struct {
	// Usable counts the chips that are free, or will be when their leases have ended.
	Free, Usable int
	// PerFamily is the most that one family may hold there, or 0.
	PerFamily int
	Claims    []Claim
}

// Claim is a lease on a runner, or a request in the runner's own queue.
type Claim struct {
	ID string
	Party
	Chips   int
	Waiting bool
	// Until is the end of a lease's time limit, or zero if it has none.
	Until time.Time
}
