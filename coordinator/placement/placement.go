package placement

import "skerry.internal/coordinator/internal/fleet/fit"

type (
	// Runner is what is known of one. Slices and maps are only read.
	Runner = fit.Runner
	// Devices counts those of one kind.
	Devices = fit.Devices
	// Request is what the workspace needs. The zero value needs nothing.
	Request = fit.Request
	// Needs are the resources and data that a command requests.
	Needs = fit.Needs
	// Condition is one on a runner's labels.
	Condition = fit.Condition
	// Decision names every runner once: candidates by preference, rejections by name.
	Decision = fit.Decision
	// Candidate is a runner that can be taken, and what weighs for and against it.
	Candidate = fit.Candidate
	// Rejection is a runner that cannot, and why not.
	Rejection = fit.Rejection
	// Reason says in one word why a runner is not taken.
	Reason = fit.Reason
)

// Policies. Spread takes the least busy runner, and Pack the busiest that has a free slot.
const (
	Spread = fit.Spread
	Pack   = fit.Pack
)

// MaxConditions is how many conditions a selector may have.
const MaxConditions = fit.MaxConditions

// Reasons, in the order in which they are looked for.
const (
	OutOfScope  = fit.OutOfScope
	Down        = fit.Down
	Storage     = fit.Storage
	Pilot       = fit.Pilot
	Cordoned    = fit.Cordoned
	Draining    = fit.Draining
	Unhealthy   = fit.Unhealthy
	Occupied    = fit.Occupied
	Label       = fit.Label
	Tier        = fit.Tier
	NPU         = fit.NPU
	Environment = fit.Environment
	Resources   = fit.Resources
)

// Place decides. The order of runners does not matter.
func Place(runners []Runner, req Request) Decision { return fit.Workspace.Place(runners, req) }

// Best returns the first of Place's candidates, or "". It explains and sorts nothing.
func Best(runners []Runner, req Request) string { return fit.Workspace.Best(runners, req) }

// ParseCondition reads "k=v", "k!=v" or "k in (v, w)".
func ParseCondition(text string) (Condition, error) { return fit.ParseCondition(text) }

// AtLeast reports whether a sandbox tier has all the guarantees of another. The backend does not count.
func AtLeast(tier, least string) bool { return fit.AtLeast(tier, least) }
