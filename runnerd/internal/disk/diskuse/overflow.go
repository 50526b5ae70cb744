package diskuse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/units"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
)

const (
	// smallFile is the size below which Overflow keeps a file.
	smallFile = 64 << 10
	// leaveAfter lets a temporary file go. The kubelet measures a volume every minute or two.
	leaveAfter = 3 * time.Second
)

// Overflow brings the runner back under its Budget's limit, after a write that was too fast for the Brake. The kubelet
// would otherwise evict the pod, with every agent's uncommitted files.
//
// It removes only new files: those that were written since the workspace's last commit, and that its snapshot lacks.
// It kills that workspace's commands, and their verdicts name the files. See chooseFiles for the rule.
// If that does not help, as after a write to an instance's layer, a pilot hands all its data over while it still can.
type Overflow struct {
	Budget *Budget
	// Reserve is store.min_free.
	Reserve int64
	// Leave starts a pilot's handover. It is nil on a permanent runner.
	Leave func()
	Log   *slog.Logger

	meter atomic.Pointer[Meter] // nil before Run
	// verdicts has the text for each execution that lost files, by id.
	verdicts sync.Map

	mu sync.Mutex
	// next is the earliest time of another attempt, after one that removed nothing.
	next time.Time
	// overSince is zero while the runner is within its limit.
	overSince time.Time
}

type newFile struct {
	path  string
	bytes int64
}

// Run watches the limit until ctx ends.
func (o *Overflow) Run(ctx context.Context, m Meter) {
	o.meter.Store(&m)
	for o.Budget.Limit > 0 && pause.For(ctx, brakeEvery) {
		o.Relieve(ctx)
	}
}

// Relieve removes files if the runner is over its limit. A command calls it before its commit.
func (o *Overflow) Relieve(ctx context.Context) {
	m := o.meter.Load()
	if m == nil || o.Budget.Limit == 0 {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	began := time.Now()
	if began.Before(o.next) {
		return
	}
	excess := o.Budget.Excess()
	if excess == 0 {
		o.overSince = time.Time{}
		return
	}
	o.overSince = cmp.Or(o.overSince, began)
	if o.removeNewFiles(ctx, m, excess) {
		return
	}
	o.next = time.Now().Add(recountSoon * time.Since(began))
	if o.Leave != nil && time.Since(o.overSince) >= leaveAfter {
		o.Log.WarnContext(ctx, "handing over: the pilot stays over store.disk_limit", "excess", excess)
		o.Budget.lifted.Store(true) // the last commits need space
		o.Leave()
	}
}

// removeNewFiles reports whether it has removed the files that it chose.
func (o *Overflow) removeNewFiles(ctx context.Context, m *Meter, excess int64) bool {
	busy := slices.DeleteFunc(m.Workspaces.All(), func(w *workspace.Workspace) bool { return len(w.Running.IDs()) == 0 })
	heads, files := make([]cas.Head, len(busy)), make([][]newFile, len(busy))
	for i, w := range busy {
		heads[i] = w.Head()
		files[i] = m.newFiles(ctx, w, heads[i])
	}
	i, chosen := chooseFiles(files, excess, o.Reserve)
	if len(chosen) == 0 || busy[i].Head() != heads[i] { // a commit has acknowledged them meanwhile
		return false
	}
	return o.remove(ctx, m, busy[i], chosen)
}

// Verdict returns what an execution lost, or "". It returns that only once.
func (o *Overflow) Verdict(execution string) string {
	value, _ := o.verdicts.LoadAndDelete(execution)
	text, _ := value.(string)
	return text
}

func (o *Overflow) remove(ctx context.Context, m *Meter, w *workspace.Workspace, files []newFile) (ok bool) {
	names := fmt.Sprintf("%.200q", path.Join(sandbox.WorkspaceDir, files[0].path))
	if len(files) > 1 {
		names += fmt.Sprintf(" and %d smaller new files", len(files)-1)
	}
	text := fmt.Sprintf("the agent's commands passed the runner's disk limit of %s (store.disk_limit), so the runner removed %s (%s); write less, or use a runner with more space",
		units.FormatSize(uint64(o.Budget.Limit)), names, units.FormatSize(uint64(totalBytes(files))))
	for _, id := range w.Running.IDs() {
		o.verdicts.Store(id, text)
	}
	m.killIn(w, ending.Disk, text)
	err := removeFiles(w.Tree(), files)
	o.Log.WarnContext(ctx, "new files removed: the runner was over store.disk_limit", "agent", w.Agent, "files", names, "err", err)
	o.Budget.Count()
	return err == nil
}

func removeFiles(dir string, files []newFile) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	for _, f := range files {
		err = cmp.Or(err, root.Remove(f.path))
	}
	return err
}

// chooseFiles takes the new files of each workspace, and returns the workspace with the most bytes and what to remove there.
// That is its largest files, until the reserve is free again even with the store's copy of the others.
// It returns none if that workspace has less than the reserve, or if all new files together are less than the excess.
func chooseFiles(all [][]newFile, excess, reserve int64) (workspace int, chosen []newFile) {
	var sum, most int64
	for i, files := range all {
		bytes := totalBytes(files)
		sum += bytes
		if bytes > most {
			workspace, most = i, bytes
		}
	}
	if sum < excess || most < reserve {
		return 0, nil
	}
	need := excess + reserve + most
	for _, f := range slices.SortedFunc(slices.Values(all[workspace]), func(a, b newFile) int { return cmp.Compare(b.bytes, a.bytes) }) {
		if need > 0 {
			chosen = append(chosen, f)
			need -= 2 * f.bytes
		}
	}
	return workspace, chosen
}

func totalBytes(files []newFile) (sum int64) {
	for _, f := range files {
		sum += f.bytes
	}
	return sum
}

// newFiles leaves out what it cannot read.
func (m Meter) newFiles(ctx context.Context, w *workspace.Workspace, head cas.Head) (files []newFile) {
	var last cas.Commit
	root, err := os.OpenRoot(w.Tree())
	if err != nil {
		return nil
	}
	defer func() { _ = root.Close() }()
	if !head.Commit.IsZero() {
		if last, err = m.Store.ReadCommit(ctx, head.Commit); err != nil {
			return nil
		}
	}
	_ = fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return ctx.Err()
		}
		if bytes := writtenSince(root, name, last.Time); bytes >= smallFile && m.lacks(ctx, head.Tree, name) {
			files = append(files, newFile{name, bytes})
		}
		return nil
	})
	return files
}

func (m Meter) lacks(ctx context.Context, tree cas.Digest, name string) bool {
	if tree.IsZero() {
		return true
	}
	_, err := m.Store.Lookup(ctx, tree, name)
	return errors.Is(err, cas.ErrNotFound)
}

// writtenSince returns the space of a file that was created or modified after a time, and otherwise 0. A rename does not count.
func writtenSince(root *os.Root, name string, since time.Time) int64 {
	file, err := root.OpenFile(name, unix.O_PATH|unix.O_NOFOLLOW, 0)
	if err != nil {
		return 0
	}
	defer file.Close()
	var st unix.Statx_t
	if unix.Statx(int(file.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st) != nil || st.Nlink > 1 {
		return 0
	}
	after := func(t unix.StatxTimestamp) bool { return time.Unix(t.Sec, int64(t.Nsec)).After(since) }
	if after(st.Btime) || after(st.Mtime) {
		return int64(st.Blocks) * 512
	}
	return 0
}
