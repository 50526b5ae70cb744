package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// logPrinter prints an execution's output and counts the bytes that the runner
// no longer had.
type logPrinter struct {
	app    *app
	api    *client.Client
	id     string
	stream string // empty: both
	cursor uint64 // of the next byte

	dropped uint64
	broken  error // of a failed write
}

type logPage interface {
	GetRecords() []*skerryv1.LogRecord
	GetDroppedBytes() uint64
	GetNextCursor() uint64
}

// print writes a page. As JSON, the page itself reports its gaps.
func (p *logPrinter) print(page logPage) error {
	p.cursor = page.GetNextCursor()
	if p.app.json {
		return p.app.printJSON(page)
	}
	if n := page.GetDroppedBytes(); n > 0 {
		p.dropped += n
		_, _ = fmt.Fprintf(p.app.stderr, "skerry: %d bytes are no longer kept\n", n)
	}
	for _, r := range page.GetRecords() {
		if p.broken = p.app.writeRecord(r); p.broken != nil {
			return p.broken
		}
	}
	return nil
}

// complete fails if the printed output has a gap.
func (p *logPrinter) complete() error {
	if p.dropped == 0 {
		return nil
	}
	return problem.New(connect.CodeResourceExhausted, problem.LimitExceeded,
		"start a command on one node with --wait-for-reader, or redirect large output to a file in the workspace and fetch it with: skerry file get [-r] PATH",
		"the output of %s is incomplete, %d bytes are missing: a runner keeps only the first limits.log_head and the last limits.log_tail bytes "+
			"(by default 8 MiB and 24 MiB), until keep_logs expires and while its disk has space", p.id, p.dropped)
}

// logs prints the log to its current end, or with follow until the execution ends.
func (p *logPrinter) logs(ctx context.Context, follow bool, tail *uint32) (err error) {
	if follow {
		p.app.waitsForExecution(p.id)
	}
	if !follow {
		err = p.read(ctx, tail)
	} else if err = p.seekTail(ctx, tail); err == nil {
		var e *skerryv1.Execution
		e, err = p.follow(ctx)
		defer p.noteFailure(e)
	}
	if err != nil {
		return err
	}
	return p.complete()
}

// noteFailure reports a bad end, because the inbox has no entry for an execution that was followed to its end.
func (p *logPrinter) noteFailure(e *skerryv1.Execution) {
	if skerryv1.Terminal(e.GetState()) && e.GetState() != skerryv1.StateCompleted && !p.app.json {
		_, _ = fmt.Fprintf(p.app.stderr, "skerry: execution %s: %s (%s)\n", e.Id, e.State, display.VerdictText(e))
	}
}

// seekTail moves the cursor to tail bytes before the end, if tail is set.
func (p *logPrinter) seekTail(ctx context.Context, tail *uint32) error {
	if tail == nil {
		return nil
	}
	end, err := p.api.Executions.ReadExecutionLogs(ctx, connect.NewRequest(&skerryv1.ReadExecutionLogsRequest{ExecutionId: p.id, TailBytes: new(uint32(0))}))
	if err == nil {
		p.cursor = end.Msg.NextCursor - min(uint64(*tail), end.Msg.NextCursor)
	}
	return err
}

func (p *logPrinter) read(ctx context.Context, tail *uint32) error {
	for ; ; tail = nil {
		req := &skerryv1.ReadExecutionLogsRequest{ExecutionId: p.id, Cursor: p.cursor, Stream: p.stream, TailBytes: tail}
		res, err := p.api.Executions.ReadExecutionLogs(ctx, connect.NewRequest(req))
		if err != nil {
			return err
		}
		if err := p.print(res.Msg); err != nil || res.Msg.End || tail == nil && p.cursor <= req.Cursor {
			return err
		}
	}
}

// follow streams output until the end and returns the ended execution. After a
// broken connection it resumes at the same byte.
func (p *logPrinter) follow(ctx context.Context) (*skerryv1.Execution, error) {
	final, err := p.api.FollowLogs(ctx, &skerryv1.FollowExecutionLogsRequest{ExecutionId: p.id, Cursor: p.cursor, Stream: p.stream},
		func(page *skerryv1.FollowExecutionLogsResponse) error {
			if page.GetProblem() != "" && !p.app.json {
				_, _ = fmt.Fprintf(p.app.stderr, "skerry: execution %s: %s\n", p.id, display.OneLine(page.GetProblem()+p.app.upRemedy(nil, page.GetProblem())))
			}
			return p.print(page)
		})
	if errors.Is(err, client.ErrInterrupted) {
		err = fmt.Errorf("%w; resume with: skerry exec logs --follow --cursor %d %s", err, p.cursor, p.id)
	}
	return final, err
}

// afterWait returns the execution once --wait has expired. If it has ended, the
// rest of its output is printed first, because its exit code implies all of it.
func (p *logPrinter) afterWait(ctx context.Context) (*skerryv1.Execution, error) {
	if p.broken != nil {
		return nil, p.broken
	}
	e, err := refresh(ctx, p.api, &skerryv1.Execution{Id: p.id}, time.Now())
	if err != nil || !skerryv1.Terminal(e.State) {
		return e, err
	}
	return p.follow(ctx)
}

// exit ends the program as the command ended, but never with 0 after a gap.
func (p *logPrinter) exit(e *skerryv1.Execution) error {
	var failed *exitError
	if errors.As(ended(p.app, e), &failed) {
		return &exitError{code: failed.code, err: p.complete()}
	}
	return p.complete()
}
