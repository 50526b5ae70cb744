package execution

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// live is an execution that has not ended.
type live struct {
	// spec is what this daemon launched. Only the goroutine in run uses it.
	spec supervisor.Spec
	// launching is when its launch began. The same applies.
	launching time.Time
	// oomKills is the engine's count at that time, or nil. The same applies.
	oomKills *uint64

	w      *workspace.Workspace
	ticket *workspace.Ticket
	launch Launch
	// rank is nil unless it is in a gang.
	rank *rank
	// free returns its slot, once it has one.
	free func()
	// done is closed when the execution is terminal, committed and recorded.
	done chan struct{}
	// cancelled is closed by the first cancel.
	cancelled chan struct{}
	// launched is closed when there is a supervisor and so a log.
	launched chan struct{}

	mu     sync.Mutex
	record *skerryv1.Execution
	handle *supervisor.Handle
	reason string // of the cancel
	// refused is why it can't be started though its turn has come.
	refused error

	// forwards counts the connections to its ports.
	forwards atomic.Int32
	// cause is that of its cancellation, if it has one.
	cause atomic.Pointer[exitcause.Cause]
}

func newLive(w *workspace.Workspace, ticket *workspace.Ticket, record *skerryv1.Execution, l Launch) *live {
	return &live{w: w, ticket: ticket, launch: l, rank: newRank(l), record: record, done: make(chan struct{}), cancelled: make(chan struct{}),
		launched: make(chan struct{})}
}

func (x *live) state() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.record.State
}

// snapshot gives a copy of the record as it is now.
func (x *live) snapshot() *skerryv1.Execution {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := proto.CloneOf(x.record)
	if r.State == skerryv1.StateQueued {
		r.QueuePosition = uint32(max(x.ticket.Position(), 0))
		if blocker, avoidable := x.ticket.Blocker(); avoidable {
			r.WaitingFor = blocker + ", which holds the workspace; to run beside it, cancel the queued command and repeat it with concurrent; to call its server, set join to its ID instead"
		} else if blocker != "" {
			r.WaitingFor = blocker + " of the workspace"
		}
	}
	return r
}

// update changes the record under its lock and gives a copy.
func (x *live) update(change func(*skerryv1.Execution)) *skerryv1.Execution {
	x.mu.Lock()
	defer x.mu.Unlock()
	change(x.record)
	return proto.CloneOf(x.record)
}

func (x *live) running(h *supervisor.Handle, since time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.handle == nil {
		x.handle = h
		close(x.launched)
	}
	if x.record.State == skerryv1.StateQueued {
		x.record.State = skerryv1.StateRunning
		x.record.Times.Started = timestamppb.New(since)
	}
}

// found is running for an execution that an earlier daemon started; when is not
// known until its end.
func (x *live) found(h *supervisor.Handle) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.handle = h
	x.record.State = skerryv1.StateRunning
	close(x.launched)
}

// requestCancel notes the first reason and gives the supervisor to tell, when
// there is one already.
func (x *live) requestCancel(reason string) (h *supervisor.Handle, first bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	select {
	case <-x.cancelled:
	default:
		x.reason = reason
		close(x.cancelled)
		first = true
	}
	return x.handle, first
}

// blame sets the cause of a cancellation that is about to be the first.
func (x *live) blame(cause exitcause.Cause) {
	if _, cancelled := x.cancelReason(); !cancelled {
		x.cause.Store(&cause)
	}
}

func (x *live) withCause(exit supervisor.Exit) supervisor.Exit {
	if cause := x.cause.Load(); cause != nil && exit.Kind == supervisor.KindCancelled {
		exit.Cause = *cause
	}
	return exit
}

func (x *live) cancelReason() (string, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	select {
	case <-x.cancelled:
		return x.reason, true
	default:
		return "", false
	}
}

// untilCancelled returns a context that also ends when x is cancelled.
func (x *live) untilCancelled(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, done := context.WithCancel(ctx)
	go func() {
		select {
		case <-x.cancelled:
			done()
		case <-ctx.Done():
		}
	}()
	return ctx, done
}

func (x *live) supervisor() *supervisor.Handle {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.handle
}

// liveSet holds the executions that have not ended, and why no more are accepted.
type liveSet struct {
	storageOnly bool

	mu     sync.Mutex
	byID   map[string]*live
	closed bool
	cutOff *skerryv1.PoolProblem // see CutOff
}

func (s *liveSet) add(x *live) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byID[x.record.Id] = x
}

func (s *liveSet) remove(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, id)
}

func (s *liveSet) find(id string) *live {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byID[id]
}

func (s *liveSet) all() []*live {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.byID))
}
