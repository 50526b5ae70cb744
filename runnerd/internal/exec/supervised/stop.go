package supervised

import (
	"cmp"
	"context"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor"
)

// Stop is a request to end a process. The first one's reason and cause stand.
type Stop struct {
	Reason string
	// Cause, if set, becomes that of a cancelled verdict.
	Cause exitcause.Cause
	// Kill gives no grace time, even after an earlier request.
	Kill bool
}

// Mark records a request without notifying the supervisor, and reports whether it is the first.
// It does not block. Call Stop or TryStop after it.
func (p *Process) Mark(stop Stop) (first bool) {
	_, first = p.mark(stop)
	return first
}

// Blame gives the first request a cause, if it is yet to come and has none.
func (p *Process) Blame(cause exitcause.Cause) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blamed = cause
}

func (p *Process) mark(stop Stop) (started, first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	first = p.stop == nil
	if first {
		stop.Cause = cmp.Or(stop.Cause, p.blamed)
		p.stop = &stop
		close(p.stopping)
	}
	p.stop.Kill = p.stop.Kill || stop.Kill
	return p.handle != nil, first
}

// Stop records a request and notifies the supervisor, now or when there is one. It logs a failure.
func (p *Process) Stop(ctx context.Context, stop Stop) {
	if started, _ := p.mark(stop); started {
		p.deliver(ctx, stop.Kill)
	}
}

// TryStop is Stop for a caller who can repeat it.
func (p *Process) TryStop(ctx context.Context, stop Stop) error {
	if started, _ := p.mark(stop); started {
		return p.notify(ctx, stop.Kill)
	}
	return nil
}

func (p *Process) deliver(ctx context.Context, kill bool) {
	if err := p.notify(ctx, kill); err != nil {
		p.log().WarnContext(ctx, "stop not delivered", "err", err)
	}
}

func (p *Process) notify(ctx context.Context, kill bool) (err error) {
	p.deliveries.Do(func() { err = p.cancelOrKill(ctx, kill) })
	return err
}

func (p *Process) cancelOrKill(ctx context.Context, kill bool) error {
	h := p.Handle()
	first, _ := p.StopRequest()
	if !kill {
		// A full disk keeps Cancel from storing its reason, but not Kill.
		if err := h.Cancel(ctx, first.Reason); err == nil || ctx.Err() != nil {
			return err
		}
	}
	return supervisor.Instance{Handle: h}.Kill(ctx, first.Reason)
}

// StopRequest returns the first request, if there was one.
func (p *Process) StopRequest() (Stop, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stop == nil {
		return Stop{}, false
	}
	return *p.stop, true
}

// Stopping is closed by the first request.
func (p *Process) Stopping() <-chan struct{} { return p.stopping }

// UntilStopped returns a context that also ends with the first request.
func (p *Process) UntilStopped(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-p.stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

func (p *Process) withCause(exit supervisor.Exit) supervisor.Exit {
	if stop, _ := p.StopRequest(); exit.Kind == supervisor.KindCancelled {
		exit.Cause = cmp.Or(stop.Cause, exit.Cause)
	}
	return exit
}
