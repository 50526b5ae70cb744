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
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	// startTimeout is as long as a restore may take.
	startTimeout = 6 * time.Hour
	startRetry   = time.Second
)

// start is the submission of a rerun's command, which waits for its files. For a rerun from the
// sources, it lasts until the last step has ended.
type start struct {
	id string
	// work is set from begin until RunStarts takes it. Reruns.mu guards it.
	work func(context.Context)
	// execution and err are set when done is closed.
	done      chan struct{}
	execution string
	err       *problem.Error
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
func (r *Reruns) begin(s *start, work func(context.Context)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.work = work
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
	r.resume()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.begun:
		}
		r.mu.Lock()
		for _, s := range r.starts {
			if work := s.work; work != nil {
				s.work = nil
				running.Go(func() {
					defer close(s.done)
					work(ctx)
				})
			}
		}
		r.mu.Unlock()
	}
}

// resume continues the work that an earlier leader began.
func (r *Reruns) resume() {
	for _, child := range r.store.Read().Agents() {
		id := child.GetName()
		if !exists(child) || r.startOf(id) != nil {
			continue
		}
		progress, pending := progressOf(child), pendingStart(child)
		_, refused := r.storedRefusal(id)
		switch {
		case progress != nil && !progress.GetEnded():
			r.begin(r.expect(id), func(ctx context.Context) { r.runChain(ctx, id, nil) })
		case pending != nil:
			s := r.expect(id)
			r.begin(s, func(ctx context.Context) { r.resumeStart(ctx, s, pending) })
		case refused != nil:
			r.begin(r.expect(id), func(ctx context.Context) { r.deleteIfRefused(ctx, id) })
		}
	}
}

// submit repeats the request while the fork's files are copied. Its key makes that safe.
func (r *Reruns) submit(ctx context.Context, id string, command *skerryv1.HeldRequest) (execution string, _ *problem.Error) {
	failure := r.repeat(ctx, id, func(ctx context.Context) (err error) {
		execution, err = r.submitOnce(ctx, id, command)
		return err
	})
	return execution, failure
}

// repeat makes a call for a fork until its workspace is reachable.
func (r *Reruns) repeat(ctx context.Context, id string, call func(context.Context) error) *problem.Error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		err := call(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return rpcerr.OutcomeUnknown("the coordinator stopped waiting for the fork's files")
		}
		if e := rpcerr.Relayed(err); !waits(e) {
			return forCaller(e, id, r.store.Read().Agent(id).GetDefaultRunner())
		}
		pause.For(ctx, startRetry)
	}
}

// checkStart applies the quotas to a step's command. The caller's request has passed them only once, at the start.
func (r *Reruns) checkStart(ctx context.Context, id string, command *skerryv1.HeldRequest) error {
	ctx, done, err := r.asChild(ctx, id, true)
	if err != nil {
		return err
	}
	defer done()
	if refusal := r.checkQuota(ctx, rpc.ExecutionServiceRunShellProcedure, &skerryv1.RunShellRequest{Options: optionsIn(command)}); refusal != nil {
		return refusal
	}
	return nil
}

func waits(e *problem.Error) bool {
	return e.Reason == problem.WorkspaceMoving || e.Reason == problem.WaitingForPilot || e.Reason == problem.OutcomeUnknown || rpcerr.RunnerAway(e)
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
