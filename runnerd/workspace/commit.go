package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"time"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// LockCommits queues for the right to change files through the daemon and to
// commit. A writer needs it unless its access is Exclusive.
func (w *Workspace) LockCommits() *Ticket {
	t, _ := w.committing.take(Claim{Force: true}) // a forced claim cannot fail
	return t
}

// Committed is what a commit did.
type Committed struct {
	Snapshot *skerryv1.Snapshot
	Changes  *skerryv1.Changes
	// Over is the quota that the snapshot passes; nil when it passes none.
	Over *Over
}

// Commit snapshots the directory, makes the snapshot durable as the head and
// tells what changed. The caller holds the lane; see LockCommits. A file that a
// Running execution is writing keeps its last version.
// Committing the same source again, after a crash, gives the first result's
// snapshot. A failure leaves the files as they are and the workspace refusing
// writers until Repair, which RetryCommits calls.
func (w *Workspace) Commit(ctx context.Context, source string) (Committed, error) {
	defer w.noteTried()
	if w.aside.Load() {
		return Committed{}, fencedError(w.ID)
	}
	c, err := w.commit(ctx, source)
	if w.noteFailure(err); err != nil {
		w.manager.log.Error("commit failed", "workspace", w.ID, "source", source, "err", err)
		w.setState(ctx, skerryv1.WorkspaceNeedsRepair, CommitCause(err))
		return Committed{}, fmt.Errorf("commit workspace %s: %w", w.ID, err)
	}
	if w.Writable() != nil && !w.Fenced() {
		w.setState(ctx, skerryv1.WorkspaceReady, w.Omitted())
	}
	w.manager.publish(w)
	return c, nil
}

// Checkpoint is Commit for an execution that is still running, or for none in
// particular. It adds nothing to the history if no stable file has changed, and a
// failure does not stop other writers.
func (w *Workspace) Checkpoint(ctx context.Context, execution string) (*skerryv1.Snapshot, error) {
	c, err := w.commit(ctx, "checkpoint:"+execution)
	if err == nil {
		w.manager.publish(w)
	}
	return c.Snapshot, err
}

// CatchUp commits what running executions have written, for Place, which compares
// with the head.
func (w *Workspace) CatchUp(ctx context.Context) error {
	if len(w.Running.IDs()) == 0 {
		return nil
	}
	_, err := w.Checkpoint(ctx, "")
	return err
}

func (w *Workspace) commit(ctx context.Context, source string) (Committed, error) {
	began := time.Now()
	before, epoch := w.Head(), w.Epoch()
	dir, err := w.dir.openTree()
	if err != nil {
		return Committed{}, err
	}
	defer func() { _ = dir.Close() }()
	store := w.manager.store
	shot, head, err := w.record(ctx, dir, cas.CommitRequest{Head: w.ID, Expect: before.Commit, Epoch: epoch, Source: source, Time: began, From: w.origin()})
	if err != nil {
		return Committed{}, err
	}
	w.manager.cfg.step("head moved")
	ctx = context.WithoutCancel(ctx) // w.head must follow
	w.noteOmitted(ctx, shot)
	last, err := store.ReadCommit(ctx, head.Commit)
	if err != nil {
		return Committed{}, err
	}
	if head == before && strings.HasPrefix(source, "checkpoint:") {
		return Committed{Snapshot: snapshotProto(last, shot)}, nil
	}
	// What this commit recorded as its parent, also when it was made already
	// before a crash.
	var paths touched
	changes, err := changes(ctx, store, last.ParentTree, head.Tree, w.manager.cfg.MaxChangedPaths, paths.add)
	switch {
	case err == nil:
		w.history.notePaths(last.Digest, last.Parent, paths)
	case errors.Is(err, cas.ErrNotFound): // the parent was pruned
		changes.Truncated = true
	default:
		return Committed{}, err
	}
	w.mu.Lock()
	w.head, w.last = head, last
	w.mu.Unlock()
	w.manager.metrics.commits.Observe(time.Since(began).Seconds())
	_, taken, err := w.meter.measure(dir)
	if err != nil { // no reason to refuse writers
		w.manager.log.Warn("workspace not measured", "workspace", w.ID, "err", err)
	}
	return Committed{Snapshot: snapshotProto(last, shot), Changes: changes, Over: cmp.Or(w.meter.passed(last.Stats), taken)}, nil
}

// record snapshots the directory and commits the snapshot. One that is not
// committed while two collections go by may be collected: it is then taken anew.
func (w *Workspace) record(ctx context.Context, dir *os.File, req cas.CommitRequest) (cas.SnapshotResult, cas.Head, error) {
	const most = 3
	source, options := req.Source, w.snapshotOptions(req.Source)
	for try := 1; ; try++ {
		shot, err := w.manager.store.Snapshot(ctx, dir, options)
		if err != nil {
			return shot, cas.Head{}, err
		}
		w.manager.metrics.observe(shot)
		if shot.UnstableTotal > 0 && !options.Writers.Active() {
			return shot, cas.Head{}, &unstableError{shot.UnstableTotal, shot.Unstable}
		}
		w.manager.cfg.step("snapshot taken")
		if head := w.Head(); head.Tree == shot.Tree && strings.HasPrefix(source, "checkpoint:") {
			return shot, head, nil
		}
		// Executions that started during the snapshot count too.
		req.Tree, req.Stats, req.Source = shot.Tree, shot.TreeStats, formatSource(source, w.Running.IDs())
		head, err := w.manager.store.Commit(context.WithoutCancel(ctx), req)
		if !errors.Is(err, cas.ErrNotFound) || try == most {
			return shot, head, err
		}
		w.manager.log.Warn("snapshot was collected before it was committed, taken again", "workspace", w.ID)
	}
}

func (w *Workspace) snapshotOptions(source string) cas.SnapshotOptions {
	writers := &cas.Writers{Base: w.Head().Tree, Complete: w.writer.takeComplete(), Active: func() bool { return len(w.Running.besides(source)) > 0 }}
	return cas.SnapshotOptions{CacheKey: w.ID, Writers: writers, Track: !w.manager.cfg.Scratch, Unlock: true, KeepFree: w.manager.cfg.KeepFree}
}

// Settle commits what a crash left between a write and its commit, as a
// revision of its own; it does nothing when the directory is as the head has it.
// The caller holds the lane. A workspace that waits for a repair is left to it.
func (w *Workspace) Settle(ctx context.Context) error {
	if w.Writable() != nil || w.idle.dormant.Load() {
		return nil //nolint:nilerr // left to Repair
	}
	shot, err := w.dir.snapshot(ctx, w.manager.store, w.snapshotOptions(""))
	if err != nil && !diskFull(err) { // Commit records a full disk, so that it is retried
		return err
	}
	w.manager.metrics.observe(shot)
	if head := w.Head(); err == nil && (shot.Tree == head.Tree || head.Seq == 0 && shot.TreeStats == cas.TreeStats{}) {
		w.noteOmitted(ctx, shot)
		return nil
	}
	_, err = w.Commit(ctx, "recovery:")
	return err
}

// noteOmitted records the files that the head lacks. They are the detail of a ready
// workspace, where a coordinator looks before it moves one.
func (w *Workspace) noteOmitted(ctx context.Context, shot cas.SnapshotResult) {
	w.plain.Store(shot.TreeStats.Skipped+shot.DroppedTotal+shot.DroppedXattrsTotal == 0)
	text := ""
	if first := shot.FirstOmitted; shot.Omitted > 0 {
		text = fmt.Sprintf("its snapshot lacks %.200q (%s)", first.Path, first.Reason)
	}
	if shot.Omitted > 1 {
		text += fmt.Sprintf(" and %d more", shot.Omitted-1)
	}
	w.mu.Lock()
	news := w.state == skerryv1.WorkspaceReady && w.detail != text
	w.omitted = text
	w.mu.Unlock()
	if news {
		w.setState(ctx, skerryv1.WorkspaceReady, text)
	}
}

// Omitted names the files that the last commit could not store, or returns "".
func (w *Workspace) Omitted() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.omitted
}

func snapshotProto(c cas.Commit, shot cas.SnapshotResult) *skerryv1.Snapshot {
	s := headProto(c)
	for _, skipped := range shot.Skipped[:min(len(shot.Skipped), mostReported)] {
		s.Skipped = append(s.Skipped, &skerryv1.Skipped{Path: Display(skipped.Path), Kind: skipped.Kind.String(), Reason: skipped.Reason.String()})
	}
	for _, d := range shot.Dropped[:min(len(shot.Dropped), mostReported)] {
		s.Dropped = append(s.Dropped, &skerryv1.Dropped{Path: Display(d.Path), What: "set-id or sticky bits"})
	}
	for _, d := range shot.DroppedXattrs[:min(len(shot.DroppedXattrs), mostReported)] {
		s.Dropped = append(s.Dropped, &skerryv1.Dropped{Path: Display(d.Path), What: d.Reason.String()})
	}
	for _, p := range shot.Unstable[:min(len(shot.Unstable), mostReported)] {
		s.Unstable = append(s.Unstable, Display(p))
	}
	s.UnstableCount = uint32(min(shot.UnstableTotal, math.MaxUint32))
	s.DroppedCount = uint32(min(shot.DroppedTotal+shot.DroppedXattrsTotal, math.MaxUint32))
	return s
}

// mostReported bounds each list of what a snapshot could not keep.
const mostReported = 50
