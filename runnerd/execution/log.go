package execution

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"skerry.internal/internal/format/termtext"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/ranks"
	"skerry.internal/sandbox/supervisor"
)

// Logs reads the output of executions from their directories.
type Logs struct {
	root               string
	maxBytes, maxLines int // of each stream's text in a record
	live               *live.Set
	log                *slog.Logger
	open               context.Context //nolint:containedctx // ends when the engine stops
}

// dir is the execution's directory. An attempt to start that came to nothing,
// because the daemon died in the middle, is marked void by the supervisor's
// side and never used again; the next attempt has the next directory.
func (l *Logs) dir(id string) string {
	base := filepath.Join(l.root, id)
	dir := base
	for n := 1; ; n++ {
		if _, err := os.Lstat(filepath.Join(dir, "void")); err != nil {
			return dir
		}
		dir = fmt.Sprintf("%s.%d", base, n)
	}
}

// shown is the directory of the log that callers read. For a gang, that is the merged one.
func (l *Logs) shown(id string) string {
	if dir := ranks.Dir(l.root, id); hasLog(dir) {
		return dir
	}
	return l.dir(id)
}

// Read gives one page of an execution's log. An execution without a log has
// an empty one.
func (l *Logs) Read(r *skerryv1.Execution, cursor uint64, size int) (supervisor.LogPage, error) {
	if !hasLog(l.shown(r.Id)) {
		page := supervisor.LogPage{Next: cursor, EOF: skerryv1.Terminal(r.State)}
		if total := outputBytes(r); page.EOF && cursor < total {
			page.Dropped, page.Next = total-cursor, total // retention removed the log
		}
		return page, nil
	}
	return supervisor.OpenLog(l.shown(r.Id)).ReadAt(cursor, size)
}

// Expect makes a log that waits for its readers wait for one that is about to follow it.
func (l *Logs) Expect(id string) { supervisor.OpenLog(l.shown(id)).Expect() }

func outputBytes(r *skerryv1.Execution) uint64 {
	return r.GetStdout().GetTotalBytes() + r.GetStderr().GetTotalBytes()
}

func hasLog(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "log"))
	return !errors.Is(err, fs.ErrNotExist)
}

// Bytes is how many bytes both streams have so far.
func (l *Logs) Bytes(ctx context.Context, r *skerryv1.Execution) (uint64, error) {
	if skerryv1.Terminal(r.State) {
		return outputBytes(r), nil
	}
	x := l.live.Find(r.Id)
	if x == nil {
		return outputBytes(r), nil
	}
	if size, merged := x.Plan.Group.LogSize(); merged {
		return size, nil
	}
	h := x.Process.Handle()
	if h == nil {
		return 0, nil
	}
	status, err := h.Status(ctx)
	return status.Log.TotalBytes, err
}

// Follow yields the log from cursor on, each byte once, until the command
// has ended and all was yielded.
func (l *Logs) Follow(ctx context.Context, id string, cursor uint64) iter.Seq2[supervisor.LogPage, error] {
	return func(yield func(supervisor.LogPage, error) bool) {
		ctx, done := live.WhileOpen(ctx, l.open)
		defer done()
		if err := l.awaitLaunch(ctx, id); err != nil {
			yield(supervisor.LogPage{}, err)
			return
		}
		if !hasLog(l.shown(id)) {
			return
		}
		for page, err := range supervisor.OpenLog(l.shown(id)).Follow(ctx, cursor) {
			if !yield(page, err) {
				return
			}
		}
	}
}

func (l *Logs) awaitLaunch(ctx context.Context, id string) error {
	x := l.live.Find(id)
	if x == nil {
		return nil
	}
	select {
	case <-x.Process.Started():
		return nil
	case <-x.Done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// output makes the bounded text of both streams from the log.
func (l *Logs) output(id string) (stdout, stderr *skerryv1.Output) {
	out, errs, err := supervisor.FilteredSummary(l.shown(id), l.maxBytes, &termtext.Screen{}, &termtext.Screen{})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.log.Error("output not readable", "execution", id, "err", err)
	}
	return l.text(out), l.text(errs)
}

// finalOutput is output for an execution that has ended. A short log may have come with its verdict.
func (l *Logs) finalOutput(x *live.Execution) (stdout, stderr *skerryv1.Output) {
	if h := x.Process.Handle(); h != nil {
		if out, errs, ok := h.ShortSummary(l.maxBytes, &termtext.Screen{}, &termtext.Screen{}); ok {
			return l.text(out), l.text(errs)
		}
	}
	return l.output(x.ID)
}

func (l *Logs) text(s supervisor.StreamSummary) *skerryv1.Output {
	o := &skerryv1.Output{TotalBytes: s.Total, OmittedBytes: s.Omitted, CollapsedBytes: s.Filtered}
	o.Binary = !utf8.Valid(s.Head) || !utf8.Valid(s.Tail)
	head, tail := strings.ToValidUTF8(string(s.Head), "\uFFFD"), strings.ToValidUTF8(string(s.Tail), "\uFFFD")
	if s.Omitted == 0 {
		head, tail = head+tail, ""
	}
	head, tail, cut := boundLines(head, tail, l.maxLines)
	o.OmittedBytes += cut
	shown := uint64(strings.Count(head, "\n") + strings.Count(tail, "\n"))
	o.OmittedLines = uint32(min(s.Lines-min(shown, s.Lines), math.MaxUint32))
	o.Text = head + tail
	if o.OmittedBytes > 0 {
		o.Text = head + omission(o.OmittedBytes) + tail
	}
	return o
}

// boundLines keeps the first quarter and the last three quarters of `most` lines.
func boundLines(head, tail string, most int) (string, string, uint64) {
	lines := strings.SplitAfter(head, "\n")
	if tail != "" {
		lines = append(lines, strings.SplitAfter(tail, "\n")...)
	}
	if len(lines) <= most {
		return head, tail, 0
	}
	front, back := most/4, most-most/4
	cut := strings.Join(lines[front:len(lines)-back], "")
	return strings.Join(lines[:front], ""), strings.Join(lines[len(lines)-back:], ""), uint64(len(cut))
}

func omission(bytes uint64) string {
	return fmt.Sprintf("\n[... %d bytes omitted; the log has them ...]\n", bytes)
}
