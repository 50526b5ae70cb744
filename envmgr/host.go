package envmgr

import (
	"context"
	"errors"
	"time"
)

// Places that every step of a change sees in its sandbox.
const (
	// PrefixDir has the environment.
	PrefixDir = "/opt/env"
	// ScratchDir is the step's own directory: Step.Files lie in it, and ResultFile
	// is what it leaves.
	ScratchDir = "/workspace"
	ResultFile = "result.json"
)

// Caches of a step that writes the prefix.
const (
	// ArchivesDir has package archives, each named by its SHA-256 in hex. It is
	// read-only, cannot be listed, and may be missing.
	ArchivesDir = "/run/skerry-archives"
	// DownloadsDir, below ScratchDir, is where a step may leave archives under any
	// name. The runner hashes them and adds them to ArchivesDir.
	DownloadsDir = "downloads"
	// IndexDir, below ScratchDir, is for channel indexes; see Step.KeepsIndex.
	IndexDir = "index"
)

// MaxResult bounds a step's ResultFile.
const MaxResult = 16 << 20

// Step is one command of a change, run in a sandbox of its own.
type Step struct {
	// Name is the step's within its revision, such as "install".
	Name string
	Argv []string
	Env  map[string]string
	// Files are put into ScratchDir before the command starts, by name.
	Files map[string][]byte
	// Wheels of the change are put into ScratchDir/wheels.
	Wheels []Wheel
	// WritesPrefix: the prefix is writable; else it is read-only.
	WritesPrefix bool
	// KeepsIndex passes IndexDir on to the environment's next change. It may be lost.
	KeepsIndex bool
	// Tools is a revision whose prefix is seen at ToolsDir; "" for none.
	Tools string
	// Hosts that may be reached, each "name:port" or "address:port". None: there
	// is no network.
	Hosts   []string
	Timeout time.Duration

	// layer is that of the manager that planned it.
	layer string
}

// ToolsDir is where Step.Tools is seen.
const ToolsDir = "/run/skerry-tools"

// Outcome is how a step ended.
type Outcome struct {
	Execution string
	// Completed: it exited with 0. Cancelled: somebody cancelled it. Lost: how far
	// it came is not known.
	Completed, Cancelled, Lost bool
	// Detail says how it ended, for people; Tail has the last of its output.
	Detail string
	Tail   string
	// Note, if not empty, is a likely cause of a failure, with its remedy.
	Note string
	// Result is its ResultFile; nil when there is none.
	Result []byte
}

// Runner runs steps.
type Runner interface {
	// Run runs a step to its end. The same step of the same revision runs once at
	// most, also across a restart of the daemon: a repeated call waits for the
	// first and gives its outcome. started is told the execution's id. When ctx
	// ends the step goes on, unless its cause is ErrCancel: then it is ended.
	Run(ctx context.Context, rev Revision, step Step, started func(execution string)) (Outcome, error)
}

// ErrCancel is the cause of a context that ends because a change was cancelled.
var ErrCancel = errors.New("the change was cancelled")

// Tree is what a prefix holds.
type Tree struct {
	Digest string
	Files  int64
	Bytes  int64
}

// Prefixes keeps the directories of revisions.
type Prefixes interface {
	// Prepare makes the prefix of a revision a copy of the tree with this digest,
	// or an empty directory for "". It does nothing when a step was begun.
	Prepare(ctx context.Context, rev Revision, tree string) error
	// Commit makes what lies in the prefix durable. No step runs.
	Commit(ctx context.Context, rev Revision) (Tree, error)
	// Show makes the prefix of a ready revision lie on the disk again.
	Show(ctx context.Context, rev Revision) error
	// Hide takes the prefix from the disk, unless an execution uses it; the store
	// keeps it.
	Hide(ctx context.Context, rev Revision) error
	// Remove forgets the revision: prefix and what the store has of it. It is no
	// error when there is none.
	Remove(ctx context.Context, id string) error
	// List gives the ids of all revisions that something is kept of.
	List(ctx context.Context) ([]string, error)
}

// SharingPrefixes can avoid copying a prefix. A Service uses it if its Prefixes
// implement it.
type SharingPrefixes interface {
	Prefixes
	// Share is Prepare for a revision that no step writes to.
	Share(ctx context.Context, rev Revision, tree string) error
	// Abandon is called instead of Commit when a change fails.
	Abandon(ctx context.Context, rev Revision)
}

// Records are durable. Methods give *Error with NotFound for what is missing.
type Records interface {
	Environment(ctx context.Context, id string) (Environment, error)
	Environments(ctx context.Context) ([]Environment, error)
	Revision(ctx context.Context, id string) (Revision, error)
	// Revisions of an environment, oldest first.
	Revisions(ctx context.Context, environment string) ([]Revision, error)
	// Building gives all revisions in that state, in the order of their ids.
	Building(ctx context.Context) ([]Revision, error)
	// ByKey finds the revision that an agent's idempotency key made.
	ByKey(ctx context.Context, agent, key string) (Revision, error)
	// Save writes all in one step. An environment whose name another of the same
	// agent has, without regard to case, is an *Error with NameTaken, and nothing is written.
	Save(ctx context.Context, environment *Environment, revisions ...*Revision) error
	// Delete removes an environment and the records of its revisions.
	Delete(ctx context.Context, environment string) error
	DeleteRevisions(ctx context.Context, ids []string) error
}
