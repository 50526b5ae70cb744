package live

import (
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Plan is everything that depends on an execution's kind. It is made once, from the Launch.
type Plan struct {
	Gate    Gate
	Starter Starter
	Files   Files
	Group   Group
	// Launch returns what the sandbox is built from, once the gate has opened.
	Launch func() Launch
	// Hint returns Verdict.hint.
	Hint func(context.Context, Ending) string
	// Wants is the field of that name in its record, while it is queued.
	Wants string
	// Mounts is a revision or a directory that it needs besides its environment, or "".
	Mounts string
	// RunsIn is the id of its instance, or "".
	RunsIn string
	// PID is the pid that its record shows, unless its supervisor reports one.
	PID uint32
	// Served is set if it has no sandbox of its own. It then takes no slot, its usage is not
	// measured while it runs, and its supervisor reports its pid.
	Served bool
	// StoppedByPeers is set if the end of a process on another runner can cancel it.
	StoppedByPeers bool
}

// Gate is what an execution waits for. Its methods from Enqueue on are called in this order, all but
// Enqueue by one goroutine. Those between Enqueue and Close may be left out.
type Gate interface {
	// Position returns the place from 1 in the queue for devices or for a slot, or 0. Any goroutine may call it.
	Position() int
	// Enqueue sets the execution's Ticket. It does not block.
	Enqueue(recovered bool) error
	// Enter follows the execution's durable record.
	Enter()
	// Wait returns true when the command may run, and false if it is cancelled or ctx ends first.
	Wait(ctx context.Context) bool
	// Leave reports that the command has ended or will not start. It returns false if the daemon
	// closes before the execution may be committed.
	Leave(exit supervisor.Exit) bool
	// Close lets the next execution in. It may be repeated.
	Close()
}

// Starter gives a command its supervisor.
type Starter interface {
	// Spawn is a supervised.Spawn.
	Spawn(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error)
	// StartFailed may correct the verdict of a command that did not start.
	StartFailed(exit supervisor.Exit) supervisor.Exit
	// Recorded follows the final record, before the next execution gets its turn.
	Recorded(ctx context.Context)
}

// Files are what an execution commits. Both methods return false if ctx ends first.
type Files interface {
	// Lock keeps other commits out until unlock, which the caller calls in any case.
	Lock(ctx context.Context) (unlock func(), ok bool)
	Commit(ctx context.Context, exit supervisor.Exit) (workspace.Committed, bool)
}

// Group is the other work that an execution's record and log stand for.
type Group interface {
	// Describe adds it to a copy of an unfinished record, and Conclude to the final one.
	Describe(r *skerryv1.Execution)
	Conclude(r *skerryv1.Execution)
	// LogSize returns false if the log is the supervisor's.
	LogSize() (uint64, bool)
	// Kill ends it without a grace time.
	Kill(reason string)
}

// Alone is the Group of an execution that stands only for itself.
var Alone Group = alone{}

type alone struct{}

func (alone) Describe(*skerryv1.Execution) {}
func (alone) Conclude(*skerryv1.Execution) {}
func (alone) LogSize() (uint64, bool)      { return 0, false }
func (alone) Kill(string)                  {}
