package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
)

const (
	// startHold is the longest that a call which starts work waits for its end, so that its ID is soon known.
	startHold = time.Second
	// startGrace is how long such a call may go on after an interrupt.
	startGrace = startHold + time.Second
)

// ifInterrupted sets what the command says from now on if it is interrupted.
func (a *app) ifInterrupted(format string, args ...any) {
	a.leftBehind = fmt.Sprintf(format, args...)
}

// waitsFor names work that an interrupt leaves running, and the command that follows it.
func (a *app) waitsFor(kind, id, follow string) {
	a.ifInterrupted("%s %s continues; follow it with: skerry %s %[2]s", kind, id, follow)
}

func (a *app) waitsForExecution(id string) { a.waitsFor("execution", id, "exec logs --follow") }

func (a *app) waitsForJob(id string) { a.waitsFor("job", id, "npu logs --follow") }

func (a *app) waitsForTransfer(id string) { a.waitsFor("transfer", id, "transfer status --wait 30s") }

func (a *app) waitsForRevision(id string) {
	a.waitsFor("the build of revision", id, "env show --wait 1h")
}

// starting returns the context for a call that starts work. It ends a little after ctx, because only
// the response has the work's ID. list is the command that finds the work if there is no response.
func (a *app) starting(ctx context.Context, kind, list string) (context.Context, context.CancelFunc) {
	a.ifInterrupted("the %s may have started; look for it with: skerry %s", kind, list)
	call, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(startGrace, cancel) })
	return call, func() {
		stop()
		cancel()
	}
}

// startWork makes one call with the context of starting.
func startWork[Req, Res any](ctx context.Context, a *app, kind, list string, method unary[Req, Res], req *Req) (*connect.Response[Res], error) {
	call, done := a.starting(ctx, kind, list)
	defer done()
	return method(call, connect.NewRequest(req))
}

// explainInterrupt replaces an error that only says that ctx has ended. It returns any other unchanged.
func (a *app) explainInterrupt(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	cause := context.Cause(ctx)
	if !errors.Is(err, context.Canceled) && !errors.Is(err, cause) && connect.CodeOf(err) != connect.CodeCanceled {
		return err
	}
	if a.leftBehind != "" {
		return errors.New("interrupted; " + a.leftBehind)
	}
	text := err.Error()
	if wire, ok := errors.AsType[*connect.Error](err); ok {
		text = strings.Replace(text, wire.Error(), "interrupted", 1)
	}
	return errors.New(strings.NewReplacer(context.Canceled.Error(), "interrupted", cause.Error(), "interrupted").Replace(text))
}
