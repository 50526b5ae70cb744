package live

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/runnerd/workspace"
)

// Execution is an execution that has not ended.
type Execution struct {
	// These do not change once it is in a Set.
	ID, Agent string
	Launch    Launch
	// Workspace is nil for a command in an instance that mounts none.
	Workspace *workspace.Workspace
	Ticket    *workspace.Ticket
	Plan      Plan
	Process   *supervised.Process

	// Refused is why it cannot start though its gate has opened. Only its own goroutine uses it.
	Refused error
	// Forwards counts the connections to its ports.
	Forwards atomic.Int32
	// Done is closed when it is terminal, committed and recorded.
	Done chan struct{}

	mu     sync.Mutex
	record *skerryv1.Execution
}

// New returns an execution that still needs its Plan and Process.
func New(w *workspace.Workspace, record *skerryv1.Execution, l Launch) *Execution {
	return &Execution{ID: record.GetId(), Agent: record.GetAgent(), Launch: l, Workspace: w, Done: make(chan struct{}), record: record}
}

// Update calls f with the record, under its lock.
func (x *Execution) Update(f func(*skerryv1.Execution)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	f(x.record)
}

// State returns that of the record.
func (x *Execution) State() (state string) {
	x.Update(func(r *skerryv1.Execution) { state = r.State })
	return state
}

// Accepted returns when the request was accepted.
func (x *Execution) Accepted() (at time.Time) {
	x.Update(func(r *skerryv1.Execution) { at = r.GetTimes().GetAccepted().AsTime() })
	return at
}

// Command returns that of the record, which never changes.
func (x *Execution) Command() *skerryv1.Command { return x.record.GetCommand() }

// Record returns a copy of the record.
func (x *Execution) Record() *skerryv1.Execution {
	x.mu.Lock()
	defer x.mu.Unlock()
	return proto.CloneOf(x.record)
}

// Snapshot returns a copy of the record, with its place in the workspace's queue.
func (x *Execution) Snapshot() *skerryv1.Execution {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := proto.CloneOf(x.record)
	if r.State == skerryv1.StateQueued {
		r.QueuePosition = uint32(max(x.Ticket.Position(), 0))
		if blocker, avoidable := x.Ticket.Blocker(); avoidable {
			r.WaitingFor = blocker + ", which holds the workspace; to run beside it, cancel the queued command and repeat it with concurrent; to call its server, set join to its ID instead"
		} else if blocker != "" {
			r.WaitingFor = blocker + " of the workspace"
		}
	}
	return r
}

// Started reports whether it has a supervisor.
func (x *Execution) Started() bool { return x.Process.Handle() != nil }

// WorkspaceID returns "" if it has no workspace.
func (x *Execution) WorkspaceID() string {
	if x.Workspace == nil {
		return ""
	}
	return x.Workspace.ID
}

// Fenced reports whether its workspace was assigned to another runner.
func (x *Execution) Fenced() bool { return x.Workspace != nil && x.Workspace.Fenced() }

// BeginWriting counts it among its workspace's running executions, until its commit.
func (x *Execution) BeginWriting() {
	if x.Workspace != nil {
		x.Workspace.Running.Add(x.ID)
	}
}

// Unchanged is the result of an execution that did not run.
func (x *Execution) Unchanged() workspace.Committed {
	if x.Workspace == nil {
		return workspace.Committed{}
	}
	return workspace.Committed{Snapshot: x.Workspace.HeadSnapshot(), Changes: &skerryv1.Changes{}}
}

// Uses reports whether it needs the directory of a revision or of a set of skills.
func (x *Execution) Uses(revision string) bool {
	return x.WorkspaceID() == revision || x.Launch.Environment == revision || x.Plan.Mounts == revision ||
		filepath.Base(x.Launch.Attachments.Skills) == revision
}
