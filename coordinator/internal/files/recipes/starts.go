package recipes

import (
	"context"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// startTimeout is as long as a restore may take.
	startTimeout = 6 * time.Hour
	startRetry   = time.Second
)

// start is the submission of a rerun's command, which waits for its files.
type start struct {
	id string
	// command is set from begin until Run takes it. Reruns.mu guards it.
	command *skerryv1.HeldRequest
	// execution and err are set when done is closed.
	done      chan struct{}
	execution string
	err       *problem.Error
	// fork is the child's record, once a refusal has deleted it. Reruns.mu guards it.
	fork *raftlogv1.Agent
}

// await reports whether the start has ended by until.
func (s *start) await(ctx context.Context, until time.Time) bool {
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	select {
	case <-s.done:
	case <-ctx.Done():
	}
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// refused reports whether a start that has ended certainly started nothing.
func (s *start) refused() bool {
	return s.err != nil && s.err.Reason != problem.OutcomeUnknown
}

func (r *Reruns) expect(id string) *start {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.starts[id] = &start{id: id, done: make(chan struct{})}
	return r.starts[id]
}

func (r *Reruns) forget(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.starts, id)
}

func (r *Reruns) startOf(id string) *start {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.starts[id]
}

// begin hands a start to the leader's task, so that it does not depend on the caller.
func (r *Reruns) begin(s *start, command *skerryv1.HeldRequest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.command = command
	select {
	case r.begun <- struct{}{}:
	default:
	}
}

// RunStarts is a leader's task.
func (r *Reruns) RunStarts(ctx context.Context) {
	var running sync.WaitGroup
	defer func() {
		running.Wait()
		r.mu.Lock()
		defer r.mu.Unlock()
		clear(r.starts) // the next leader may delete their forks
	}()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.begun:
		}
		r.mu.Lock()
		for _, s := range r.starts {
			if command := s.command; command != nil {
				s.command = nil
				running.Go(func() {
					defer close(s.done)
					if s.execution, s.err = r.submit(ctx, s.id, command); s.refused() {
						r.abandon(ctx, s)
					}
				})
			}
		}
		r.mu.Unlock()
	}
}

// submit repeats the request while the fork's files are copied. Its key makes that safe.
func (r *Reruns) submit(ctx context.Context, id string, command *skerryv1.HeldRequest) (string, *problem.Error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		execution, err := r.submitOnce(ctx, id, command)
		if err == nil {
			return execution, nil
		}
		if ctx.Err() != nil {
			return "", rpcerr.OutcomeUnknown("the coordinator stopped waiting for the fork's files")
		}
		if e := rpcerr.Relayed(err); !waits(e) {
			return "", forCaller(e, id, r.store.Read().Agent(id).GetDefaultRunner())
		}
		pause.For(ctx, startRetry)
	}
}

func waits(e *problem.Error) bool {
	return e.Reason == problem.WorkspaceMoving || e.Reason == problem.WaitingForPilot || e.Reason == problem.OutcomeUnknown || rpcerr.RunnerGone(e)
}

func (r *Reruns) submitOnce(ctx context.Context, id string, command *skerryv1.HeldRequest) (string, error) {
	ctx, done, err := r.asChild(ctx, id, true)
	if err != nil {
		return "", err
	}
	defer done()
	command = proto.CloneOf(command) // routing changes it
	if shell := command.GetShell(); shell != nil {
		res, err := r.executions.RunShell(ctx, connect.NewRequest(shell))
		if err != nil {
			return "", err
		}
		return res.Msg.GetExecution().GetId(), nil
	}
	res, err := r.executions.RunCommand(ctx, connect.NewRequest(command.GetCommand()))
	if err != nil {
		return "", err
	}
	return res.Msg.GetExecution().GetId(), nil
}
