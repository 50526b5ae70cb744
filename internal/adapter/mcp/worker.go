package mcp

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/toolpolicy"
	"skerry.internal/internal/api/toolspec"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// worker names a resident sandbox of runnerd-tools on the agent's runner.
type worker struct {
	name string
	api  bool // it gets a credential that acts as the caller
	// lasting: its work continues after an interrupted call, and the same call finds it.
	lasting bool
}

type toolNameKey struct{}

// onWorker returns a handler that passes the checked arguments to a worker.
func onWorker[A any](w worker) handler {
	return typed(func(ctx context.Context, c Clients, a A) (*result, error) {
		name, _ := ctx.Value(toolNameKey{}).(string)
		return w.call(ctx, c, name, a)
	})
}

func (w worker) call(ctx context.Context, c Clients, tool string, arguments any) (*result, error) {
	raw, err := json.Marshal(arguments)
	if err != nil {
		return nil, err
	}
	if w.lasting {
		var done func()
		ctx, done = untilCancelled(ctx)
		defer done()
	}
	if w.lasting && w.api { // a source's worker has no details
		describeProgress(ctx, func(ctx context.Context) string {
			res, _ := invoke(ctx, c.toolService().CallWorker, &skerryv1.CallWorkerRequest{Worker: w.name, Tool: toolspec.ProgressPrefix + tool, Arguments: raw})
			return strings.Join(res.GetText(), "") // an older runner has none
		})
	}
	res, err := invoke(ctx, c.toolService().CallWorker, &skerryv1.CallWorkerRequest{Worker: w.name, Delegate: w.api, Tool: tool, Arguments: raw})
	if errors.Is(context.Cause(ctx), errRequestCancelled) {
		return nil, errRequestCancelled
	} else if err != nil {
		return nil, err
	}
	return plain(json.RawMessage(res.Value), res.Text...)
}

func (c Clients) toolService() skerryv1connect.ToolServiceClient {
	return skerryv1connect.NewToolServiceClient(c.API.Connection())
}

// runOwn runs a program in the workspace until it ends. A token's allowed
// commands do not apply, so args must not let the agent run code.
func (c Clients) runOwn(ctx context.Context, o *skerryv1.RunOptions, program string, args []string) (*skerryv1.Execution, error) {
	setKey(ctx, o).Network = cmp.Or(o.Network, skerryv1.NetworkNone)
	req := connect.NewRequest(&skerryv1.RunCommandRequest{Program: program, Args: args, Options: o})
	req.Header().Set(toolpolicy.OwnCommandHeader, "1")
	res, err := c.Starter.RunCommand(ctx, req)
	if err != nil {
		return nil, err
	}
	return c.finished(ctx, res.Msg.Execution)
}

// finished waits until an execution has ended.
func (c Clients) finished(ctx context.Context, e *skerryv1.Execution) (_ *skerryv1.Execution, err error) {
	for err == nil && !skerryv1.Terminal(e.GetState()) {
		id := e.GetId()
		describeProgress(ctx, func(ctx context.Context) string {
			now, _ := look(ctx, c.Executions)(&skerryv1.Execution{Id: id}, 0)
			if now == nil {
				return ""
			}
			return runningText(now)
		})
		e, err = look(ctx, c.Executions)(e, 30000)
	}
	return e, err
}
