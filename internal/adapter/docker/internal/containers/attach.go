package containers

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/streams"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// attach follows the current run, or else the next one.
func attach(b *box, w http.ResponseWriter, r *http.Request) error {
	ctx, api, now := b.ctx, b.t.cfg.API, b.get()
	follows, replays := protocol.Bool(r, "stream"), protocol.Bool(r, "logs")
	out := &streams.Output{Raw: now.Config.Tty, Stdout: protocol.Bool(r, "stdout"), Stderr: protocol.Bool(r, "stderr")}
	keys, err := streams.ParseKeys(r.URL.Query().Get("detachKeys"), now.Config.Tty)
	switch {
	case err != nil:
	case now.Status == container.StatePaused:
		err = now.notRunning()
	case now.live() && !replays:
		out.Cursor, err = streams.End(r.Context(), api, now.lastRun())
	}
	if err != nil {
		return err
	}
	b.update(func(r *record) { r.attached++ })
	defer b.update(func(r *record) { r.attached-- })
	relay := func(conn *streams.Conn) {
		var err error
		b.event(events.ActionAttach)
		out.To, conn.Keys = conn, keys
		if replays {
			err = replay(ctx, api, now, out)
		}
		if err == nil && follows {
			err = followRun(b, now, conn, out, protocol.Bool(r, "stdin"))
		}
		out.Fail(cmp.Or(faults{b}.blame(err), out.Incomplete()))
	}
	if r.Method == http.MethodGet {
		out.Raw = true
		streams.ServeWebSocket(w, r, relay)
		return nil
	}
	conn, err := streams.Hijack(w, r, now.Config.Tty)
	if err != nil {
		return err
	}
	defer conn.Close()
	relay(conn)
	return nil
}

func followRun(b *box, now *record, conn *streams.Conn, out *streams.Output, stdin bool) error {
	runs, c := now.Runs, now.Config
	if !now.live() {
		next, err := b.await(b.ctx, func(r *record) bool { return len(r.Runs) > len(runs) || r.ends > now.ends })
		if len(next.Runs) == len(runs) {
			return err
		}
		runs, out.Cursor = next.Runs[:len(runs)+1], 0
	}
	run := runs[len(runs)-1]
	_, err := conn.Serve(b.ctx, b.t.cfg.API, run, out, stdin && c.OpenStdin, c.StdinOnce && !c.Tty)
	abandoned := (out.Stdout || out.Stderr) && conn.ClientLeft()
	if err != nil && !abandoned {
		return err
	}
	ended, endErr := b.awaitEnd(b.ctx, now) // a client may read the exit code next
	if endErr == nil && abandoned {
		reportAbandonedRun(b, ended.Instance, run)
	}
	return cmp.Or(err, endErr)
}

// reportAbandonedRun takes a run that has ended after its client left. It skips
// one that was stopped, because only the runner knows whether that was a service.
func reportAbandonedRun(b *box, instance, run string) {
	res, err := protocol.Call(b.ctx, b.t.cfg.API.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: run})
	if v := res.GetExecution().GetVerdict(); err == nil && v.GetKind() == skerryv1.VerdictExited {
		b.t.cfg.Faults.ReportAbandoned(b.ctx, instance, v)
	}
}

// replay skips the earlier runs that the runner no longer has.
func replay(ctx context.Context, api *client.Client, r *record, out *streams.Output) error {
	for _, run := range r.Runs {
		if err := out.Replay(ctx, api, run); err != nil && (!isGone(err) || run == r.lastRun()) {
			return err
		}
	}
	return nil
}

// flushing sends each write immediately.
type flushing struct{ w http.ResponseWriter }

func (f flushing) Write(data []byte) (int, error) {
	n, err := f.w.Write(data)
	if err != nil {
		return n, err
	}
	return n, http.NewResponseController(f.w).Flush()
}

func logOptions(r *http.Request) (*streams.Lines, error) {
	since, sinceErr := protocol.Time("since", r.URL.Query().Get("since"))
	until, untilErr := protocol.Time("until", r.URL.Query().Get("until"))
	tail, err := strconv.Atoi(r.URL.Query().Get("tail"))
	if err != nil { // such as "all"
		tail = -1
	}
	return &streams.Lines{Since: since, Until: until, Tail: tail, Timestamps: protocol.Bool(r, "timestamps")}, cmp.Or(sinceErr, untilErr)
}

func logs(b *box, w http.ResponseWriter, r *http.Request) error {
	ctx, api, now := r.Context(), b.t.cfg.API, b.get()
	lines, err := logOptions(r)
	out := &streams.Output{To: w, Raw: now.Config.Tty, Stdout: protocol.Bool(r, "stdout"), Stderr: protocol.Bool(r, "stderr"), Lines: lines}
	if err != nil || !out.Stdout && !out.Stderr {
		return cmp.Or(err, invalid("Bad parameters: you must choose at least one stream"))
	}
	if len(now.Runs) > 0 { // an outage can be waited for, and a loss reported, only before the headers
		if _, err := streams.End(ctx, api, now.lastRun()); err != nil {
			return err
		}
	}
	w.Header().Set("Content-Type", streams.MediaType(out.Raw))
	_, _ = flushing{w}.Write(nil) // the Python SDK streams only a chunked response
	if err = replay(ctx, api, now, out); err == nil {
		err = out.FlushTail()
	}
	out.To = flushing{w}
	if err == nil && now.live() && protocol.Bool(r, "follow") {
		if !lines.Until.IsZero() {
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, lines.Until)
			defer cancel()
		}
		_, _ = out.To.Write(nil) // the next write reports a failure
		if _, err = out.Follow(ctx, api, now.lastRun()); err == nil {
			_, err = b.awaitEnd(ctx, now)
		}
	}
	if err != nil && !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		out.Fail(faults{b}.blame(err))
		panic(http.ErrAbortHandler)
	}
	return nil
}

func resize(b *box, w http.ResponseWriter, r *http.Request) error {
	now := b.get()
	if !now.live() {
		return now.notRunning()
	}
	return resizeTerminal(b.t.cfg.API, now.lastRun(), w, r)
}

func resizeTerminal(api *client.Client, execution string, w http.ResponseWriter, r *http.Request) error {
	rows, rowsErr := strconv.ParseUint(r.URL.Query().Get("h"), 10, 32)
	cols, colsErr := strconv.ParseUint(r.URL.Query().Get("w"), 10, 32)
	if err := cmp.Or(rowsErr, colsErr); err != nil {
		return invalid("h and w must be numbers: %v", err)
	}
	_, err := protocol.Call(r.Context(), api.Executions.ResizeTerminal,
		&skerryv1.ResizeTerminalRequest{ExecutionId: execution, Rows: uint32(min(max(rows, 1), maxWindow)), Cols: uint32(min(max(cols, 1), maxWindow))})
	return protocol.Done(w, http.StatusOK, err)
}
