package transfer

import (
	"context"
	"slices"
	"time"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/workspace"
)

// Batch bounds what is written before it is committed, so that a cancel keeps
// most of what was done and others get their turn in the workspace.
type Batch struct {
	Files int
	Bytes int64
}

func (b Batch) withDefaults() Batch {
	if b.Files <= 0 {
		b.Files = 1000
	}
	if b.Bytes <= 0 {
		b.Bytes = 256 << 20
	}
	return b
}

// busyPause is the time between two attempts to get into a workspace that takes no writers.
const busyPause = time.Second

// apply puts what has no outcome yet into the workspace, a batch at a time.
func (j *job) apply(root cas.Digest) error {
	tree := newTreeReader(j.m.store, root)
	defer func() { j.times = fileTimes{} }()
	for after := int64(0); ; {
		batch, err := j.next(after)
		if err != nil || len(batch) == 0 || j.stopped() {
			return err
		}
		if err := j.write(tree, batch); err != nil {
			return err
		}
		after = batch[len(batch)-1].Seq
	}
}

// next gives the files of the next batch.
func (j *job) next(after int64) ([]journal.TransferFile, error) {
	files, err := j.m.journal.TransferFiles(j.m.ctx, j.id, after, skerryv1.FilePending, j.m.cfg.Batch.Files)
	if err != nil {
		return nil, j.orStopping(err)
	}
	var bytes int64
	for i, f := range files {
		if bytes += f.Size; bytes > j.m.cfg.Batch.Bytes && i > 0 {
			return files[:i], nil
		}
	}
	return files, nil
}

func (j *job) orStopping(err error) error {
	if err != nil && j.m.ctx.Err() != nil {
		return errStopping
	}
	return err
}

// enter waits for the workspace's lane. It gives nil when the transfer was
// cancelled meanwhile. A workspace that waits for a repair or for room is waited for.
func (j *job) enter(admit bool) (*workspace.Workspace, func(), error) {
	for {
		w, err := j.m.workspaces.Get(j.m.ctx, j.spec.GetWorkspace(), j.spec.GetAgent(), j.spec.GetEpoch())
		if err != nil {
			return nil, nil, j.orStopping(err)
		}
		release, err := j.lane(w, admit)
		switch {
		case j.m.ctx.Err() != nil:
			if release != nil {
				release()
			}
			return nil, nil, errStopping
		case err == nil && release == nil: // cancelled
			return nil, nil, nil
		case err == nil:
			j.waits(nil)
			return w, release, nil
		case problem.Of(err).GetReason() == problem.Fenced:
			return nil, nil, err
		}
		j.waits(err)
		select {
		case <-time.After(busyPause):
		case <-j.m.ctx.Done():
			return nil, nil, errStopping
		case <-j.whenStopped(admit):
			return nil, nil, nil
		}
	}
}

// whenStopped never comes while an outcome is to be found.
func (j *job) whenStopped(admit bool) <-chan struct{} {
	if admit {
		return j.cancelled
	}
	return nil
}

func (j *job) lane(w *workspace.Workspace, admit bool) (release func(), err error) {
	ticket, err := w.Enqueue(workspace.Claim{Access: workspace.Ordered, Owner: "transfer " + j.id, Force: !admit})
	if err != nil {
		return nil, err
	}
	if ok, err := j.awaitTicket(ticket, admit); !ok {
		ticket.Release()
		return nil, err
	}
	lock := w.LockCommits()
	release = func() { lock.Release(); ticket.Release() }
	if ok, err := j.awaitTicket(lock, admit); !ok {
		release()
		return nil, err
	}
	if admit {
		err = w.Admit(j.m.ctx)
	} else if !w.Fenced() { // the directory must be committed; a branch may be examined too
		err = w.Writable()
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// awaitTicket returns false without an error if the transfer is cancelled.
func (j *job) awaitTicket(ticket *workspace.Ticket, admit bool) (bool, error) {
	select {
	case <-ticket.Admitted():
		return true, nil
	case <-j.m.ctx.Done():
		return false, errStopping
	case <-j.whenStopped(admit):
		return false, nil
	}
}

// write puts one batch in, commits and records the outcomes.
func (j *job) write(tree *treeReader, files []journal.TransferFile) error {
	items, err := j.placements(tree, files)
	if err != nil {
		return err
	}
	w, release, err := j.enter(true)
	if err != nil || release == nil {
		return err
	}
	defer release()
	ctx := context.WithoutCancel(j.m.ctx)
	if err := w.CatchUp(ctx); err != nil {
		return err
	}
	b := journal.Batch{Base: w.Head().Commit.String(), From: files[0].Seq, To: files[len(files)-1].Seq}
	if err := j.m.journal.BeginBatch(ctx, j.id, b); err != nil {
		return err
	}
	j.setBatch(b, len(files))
	originals := j.times.renew(w, items)
	errs, err := w.Place(ctx, items, j.spec.GetConflict() == skerryv1.ConflictOverwrite)
	if err != nil {
		errs = slices.Repeat([]error{err}, len(items))
	}
	j.times.keepOutdated(w, originals, errs)
	counts := j.recorded().GetCounts()
	isLast := int(counts.GetPending()) == len(files)
	failed := counts.GetFailed() > 0 || slices.ContainsFunc(errs, func(err error) bool { return err != nil })
	if isLast && !failed { // a file that failed may be a newer source of the unchanged ones
		j.times.renewUnchanged(w)
	}
	if err := j.commit(w, errs); err != nil {
		return err // the next start finds out
	}
	j.times.head = w.Head()
	return j.outcomes(w, tree, files, errs)
}

func (j *job) setBatch(b journal.Batch, files int) {
	j.mu.Lock()
	j.batch, j.copying = b, files
	j.mu.Unlock()
}

// entry returns what the source has for a file.
func (j *job) entry(ctx context.Context, tree *treeReader, f journal.TransferFile) (cas.Entry, bool, error) {
	if x, ok := j.entries[f.Seq]; ok {
		return x, true, nil
	}
	return tree.find(ctx, j.place(f))
}

func (j *job) placements(tree *treeReader, files []journal.TransferFile) ([]workspace.Placement, error) {
	items := make([]workspace.Placement, len(files))
	for i, f := range files {
		x, ok, err := j.entry(j.m.ctx, tree, f)
		if err != nil {
			return nil, j.orStopping(err)
		}
		if !ok {
			return nil, problem.Invalid("root", "start another transfer", "the tree no longer has %s", workspace.Display(f.Path))
		}
		items[i] = j.placement(f, x)
	}
	return items, nil
}

// commit makes what was put there durable. As long as that fails the lane is
// kept and a repair is waited for.
func (j *job) commit(w *workspace.Workspace, errs []error) error {
	if !slices.Contains(errs, nil) {
		return nil
	}
	for {
		_, err := w.Commit(context.WithoutCancel(j.m.ctx), "transfer:"+j.id)
		if err == nil {
			j.waits(nil)
			return nil
		}
		j.update(func(s *skerryv1.TransferStatus) {
			s.Problem = &skerryv1.TransferProblem{Reason: problem.WorkspaceNeedsRepair,
				Message: "files are written but cannot be committed: " + workspace.CommitCause(err) + "; " + workspace.RepairRemedy(workspace.CommitCause(err))}
		})
		if !w.AwaitRepair(j.m.ctx) {
			return errStopping
		}
	}
}

// outcomes records what became of a batch: completed is what the committed tree
// contains.
func (j *job) outcomes(w *workspace.Workspace, tree *treeReader, files []journal.TransferFile, errs []error) error {
	head := newTreeReader(j.m.store, w.Head().Tree)
	ctx := context.WithoutCancel(j.m.ctx)
	done := make([]journal.TransferFile, 0, len(files))
	for i, f := range files {
		f.State = skerryv1.StateFailed
		if errs[i] == nil {
			ok, err := j.contains(ctx, head, tree, f)
			if err != nil {
				return err
			}
			switch {
			case ok:
				f.State = skerryv1.StateCompleted
			case len(w.Running.IDs()) > 0:
				errs[i] = problem.New(0, problem.FileConflict, "start another transfer", "a running command changed it")
			default:
				errs[i] = problem.New(0, problem.Internal, "start another transfer", "the commit does not contain it")
			}
		}
		if p := transferProblem(errs[i]); p != nil {
			f.Reason, f.Message = p.GetReason(), p.GetMessage()
		}
		done = append(done, f)
	}
	return j.endBatch(ctx, done)
}

// contains reports whether a committed tree has a file of the transfer.
func (j *job) contains(ctx context.Context, head, tree *treeReader, f journal.TransferFile) (bool, error) {
	have, ok, err := head.find(ctx, f.Path)
	if err != nil || !ok {
		return false, err
	}
	want, ok, err := j.entry(ctx, tree, f)
	if err != nil || !ok || have.Type != want.Type {
		return false, err
	}
	switch want.Type {
	case cas.TypeFile:
		return have.Digest == want.Digest && have.Size == want.Size, nil
	case cas.TypeSymlink:
		return have.Target == want.Target, nil
	case cas.TypeDir:
	}
	return true, nil
}

// endBatch records outcomes together with the status that they lead to. Until
// they are recorded the batch counts as under way: when that fails, nobody
// takes its files for ones that were not tried.
func (j *job) endBatch(ctx context.Context, done []journal.TransferFile) error {
	s := j.recorded()
	tallyAll(s, done)
	if err := j.m.journal.EndBatch(ctx, j.id, done, s); err != nil {
		return err
	}
	j.update(func(s *skerryv1.TransferStatus) {
		tallyAll(s, done)
		j.batch = journal.Batch{} // under the lock of update
	})
	for _, f := range done {
		j.m.metrics.files.WithLabelValues(f.State).Inc()
	}
	return nil
}

func tallyAll(s *skerryv1.TransferStatus, done []journal.TransferFile) {
	if s.Counts == nil {
		s.Counts = &skerryv1.TransferCounts{}
	}
	for _, f := range done {
		tally(s, f)
	}
}

func tally(s *skerryv1.TransferStatus, f journal.TransferFile) {
	s.Counts.Pending--
	switch f.State {
	case skerryv1.StateCompleted:
		s.Counts.Completed++
		s.BytesCompleted += uint64(f.Size)
	case skerryv1.StateUnknown:
		s.Counts.Unknown++
	default:
		s.Counts.Failed++
	}
}
