package envmgr

import (
	"context"
	"time"
)

// Manager is one package manager. Its methods decide; only Steps touch anything.
type Manager interface {
	// Name is pip, conda or cran.
	Name() string
	// Languages of the environments that it can change.
	Languages() []Language
	// Available says why the host cannot run it; nil when it can.
	Available(ctx context.Context) error
	// Check refuses packages that are none, or name what an agent may not choose.
	// It gives them in the manager's normal form.
	Check(field string, packages []string, op Operation) ([]string, error)
	// CheckLocked refuses packages of a lock file that are none.
	CheckLocked(field string, packages []Package) error
	// Sources chooses where packages come from, of what the request and the
	// operator say.
	Sources(ctx context.Context, c Change) (Sources, error)
	// Plan gives the steps of a change in order: those that make it, and the last,
	// which sees the prefix read-only, checks it.
	Plan(ctx context.Context, env Environment, rev Revision, parent *Revision) ([]Step, error)
}

// Sources is where a change takes packages from.
type Sources struct {
	// Preset that they come from, "" when the request or operator named each.
	Preset string `json:"preset,omitempty"`
	// Index and ExtraIndexes are for pip; Index "" with Offline means none.
	Index        string   `json:"index,omitempty"`
	ExtraIndexes []string `json:"extra_indexes,omitempty"`
	// FindLinks are directories with wheels.
	FindLinks []string `json:"find_links,omitempty"`
	Channels  []string `json:"channels,omitempty"`
	// Repositories are for R: by name, such as CRAN or BioCsoft.
	Repositories map[string]string `json:"repositories,omitempty"`
	// Bioconductor is the root of a mirror, which has repositories for each release.
	Bioconductor string `json:"bioconductor,omitempty"`
	Offline      bool   `json:"offline,omitempty"`
	// Hosts that the tool must reach for this.
	Hosts []string `json:"hosts,omitempty"`
	// SiteHosts are those of Hosts that the operator or the host's tool configuration
	// chose. They may have private addresses.
	SiteHosts []string `json:"site_hosts,omitempty"`
}

// StepResult is the ResultFile of every step that a Manager plans.
type StepResult struct {
	// Problems, if any, make the change fail.
	Problems []StepProblem `json:"problems,omitempty"`
	// Tools are versions by name.
	Tools map[string]string `json:"tools,omitempty"`
	// Packages, of a checking step: all that the prefix has.
	Packages []Package `json:"packages,omitempty"`
	Platform *Platform `json:"platform,omitempty"`
	// Variables, of a checking step: what the activation scripts set.
	Variables map[string]string `json:"variables,omitempty"`
	// Fetched, of a making step: where packages came from.
	Fetched []Package `json:"fetched,omitempty"`
}

// StepProblem is one thing that is wrong.
type StepProblem struct {
	Package string `json:"package,omitempty"`
	Detail  string `json:"detail"`
	Remedy  string `json:"remedy,omitempty"`
}

// Config of a Service.
type Config struct {
	// Managers by order of preference: the first that knows a language makes its
	// environments.
	Managers []Manager
	// MaxEnvironments of one agent, MaxQueue changes that wait for one environment.
	MaxEnvironments, MaxQueue int
	// KeepRevisions of each environment beside the head and pinned ones.
	KeepRevisions int
	// KeepRevisionsOf returns the agents for which another number applies; may be nil.
	KeepRevisionsOf func(context.Context) (map[string]int, error)
	// Awaited returns the revisions that work which has not started yet will need; may be nil.
	Awaited func(context.Context) (map[string]bool, error)
	// NewID makes the id of an environment ("env") or a revision ("rev").
	NewID func(kind string) string
	// Now is the clock; nil: time.Now.
	Now func() time.Time
	// Fetcher brings shipped revisions; nil: none can come.
	Fetcher Fetcher
	// Ended is told of each change that has ended; may be nil.
	Ended func(Revision)
	// Changed is called after the records of an agent change. It must not block and
	// may be nil.
	Changed func(agent string)
	// Kept is told the digests of all wheels that changes under way need; may be nil.
	Kept func(digests map[string]bool) error
	// Step is told of each step of a change after which the daemon may crash. It
	// is for tests; nil: nobody is.
	Step func(step string)
}
