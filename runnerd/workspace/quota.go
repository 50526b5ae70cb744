package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"sync/atomic"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/homelimits"
	"skerry.internal/sandbox/diskquota"
	"skerry.internal/sandbox/supervisor"
)

// Quota bounds what one workspace may hold, which is all that an agent has on a
// runner. Sizes are those of the files, before deduplication and compression,
// so that an agent's quota does not depend on what others store.
type Quota struct {
	Bytes   int64 // 0: no limit
	Entries int64 // files, directories and symlinks; 0: no limit
	// Project also sets them as a project quota of the file system, which then
	// refuses the write itself; see diskquota.Enforced. The project's number is
	// the agent's uid.
	Project bool
}

// Over says which quota is passed.
type Over struct {
	// Limit is "workspace_bytes" or "workspace_entries".
	Limit string
	// Have and Most are in bytes, or counts.
	Have, Most int64
}

// Detail words it for the agent.
func (o *Over) Detail() string {
	return fmt.Sprintf("the workspace holds %d, over its quota of %d (%s); its files are kept: remove some", o.Have, o.Most, o.Limit)
}

// meter holds a directory to its quota.
type meter struct {
	dir    directory
	store  *cas.Store
	limits func() limits
	// head returns what the workspace's last commit holds.
	head func() (cas.TreeStats, cas.Digest)
	// leftAtHome returns what counts toward the quota during a visit, but is not on this runner.
	leftAtHome func() homelimits.Usage

	tally diskquota.Tally
	over  atomic.Pointer[Over] // at the last measure
}

// passed returns the quota that a tree passes together with what a visitor has left at home, or nil.
func (m *meter) passed(s cas.TreeStats) *Over {
	left := m.leftAtHome()
	s.Bytes += left.Bytes
	s.Files += left.Entries
	return m.limits().Quota.over(s)
}

// usage shows a tree against the quota.
func (m *meter) usage(s cas.TreeStats) *skerryv1.WorkspaceUsage {
	q := m.limits().Quota
	u := &skerryv1.WorkspaceUsage{Bytes: uint64(s.Bytes), Entries: uint64(entries(s)), MaxBytes: uint64(q.Bytes), MaxEntries: uint64(q.Entries)}
	if o := cmp.Or(q.over(s), m.over.Load()); o != nil {
		u.Over = o.Limit
	}
	return u
}

// reset applies a changed quota. The next command measures against it.
func (m *meter) reset() error {
	m.over.Store(nil)
	q := m.limits().Quota
	if !q.Project || m.dir.uid <= 0 {
		return nil
	}
	return diskquota.SetProject(m.dir.path, uint32(m.dir.uid), q.without(m.leftAtHome()))
}

// without returns the limits that remain for this runner's files. They stay above 0, which means none.
func (q Quota) without(used homelimits.Usage) diskquota.Limits {
	var rest diskquota.Limits
	if q.Bytes > 0 {
		rest.Bytes = max(q.Bytes-used.Bytes, 1)
	}
	if q.Entries > 0 {
		rest.Entries = max(q.Entries-used.Entries, 1)
	}
	return rest
}

// setProject puts the workspace's directory under a project quota. The commands
// that run while the daemon starts were under it from their start.
func (m *meter) setProject() error {
	if q := m.limits().Quota; q.Bytes <= 0 && q.Entries <= 0 {
		return nil
	}
	return m.reset()
}

func entries(s cas.TreeStats) int64 { return s.Files + s.Dirs + s.Symlinks }

// over gives the quota that a tree passes; nil when it passes none.
func (q Quota) over(s cas.TreeStats) *Over {
	switch have := entries(s); {
	case q.Bytes > 0 && s.Bytes > q.Bytes:
		return &Over{"workspace_bytes", s.Bytes, q.Bytes}
	case q.Entries > 0 && have > q.Entries:
		return &Over{"workspace_entries", have, q.Entries}
	}
	return nil
}

// watched is what a command is held to while it runs; nil: no quota. With scratch,
// that directory counts too.
func (m *meter) watched(scratch bool) *supervisor.Quota {
	q := m.limits().Quota
	if q.Bytes <= 0 && q.Entries <= 0 {
		return nil
	}
	left := m.leftAtHome()
	watched := &supervisor.Quota{Dir: m.dir.Tree(), Bytes: q.Bytes, Entries: q.Entries,
		UsedBytes: left.Bytes, UsedEntries: left.Entries, ElsewhereBytes: left.Bytes, ElsewhereEntries: left.Entries}
	if scratch {
		watched.Dir = m.dir.path
		return watched
	}
	if m.dir.hasHome() {
		watched.Dir = m.dir.path
	}
	dir, err := m.dir.openTree()
	if err != nil {
		return watched // the launch, or the watch, will say so
	}
	defer func() { _ = dir.Close() }()
	c, _, err := m.measure(dir)
	if err != nil {
		return watched // likewise
	}
	// Removals by others may have hidden growth, whereas holes and hard links make
	// sizes more than what is taken: they never raise what the command may take.
	now, _ := m.head()
	watched.UsedBytes, watched.UsedEntries = max(c.Bytes, min(now.Bytes, q.Bytes)), max(c.Entries, entries(now))
	return watched
}

// measure tells what the directory takes of the disk, and the quota that it
// passes thereby, which the sizes in a snapshot may not show. It is approximate
// while executions run.
func (m *meter) measure(dir *os.File) (diskquota.Count, *Over, error) {
	q := m.limits().Quota
	limits := diskquota.Limits{Bytes: q.Bytes, Entries: q.Entries}
	if limits == (diskquota.Limits{}) {
		return diskquota.Count{}, nil, nil
	}
	if m.dir.hasHome() {
		both, err := os.Open(m.dir.path)
		if err != nil {
			return diskquota.Count{}, nil, err
		}
		defer both.Close()
		dir = both
	}
	left := m.leftAtHome()
	c, err := m.tally.Count(dir, q.without(left))
	if err != nil {
		return c, nil, err
	}
	c.Bytes += left.Bytes
	c.Entries += left.Entries
	var over *Over
	if o, passed := limits.Passed(c); passed {
		over = &Over{o.Limit, o.Have, o.Most}
	}
	m.over.Store(over)
	return c, over, nil
}

// room refuses a write of size bytes at p, which is cleaned, that would leave
// the workspace over a quota and larger than it is. It goes by the head; see also
// checkRoom.
func (m *meter) room(ctx context.Context, p string, size int64, appends bool) error {
	now, tree := m.head()
	next := now
	next.Bytes += size
	next.Files++
	old, missing, err := m.lookup(ctx, tree, p)
	if err != nil {
		return err
	}
	next.Dirs += missing
	if old != nil && old.Type == cas.TypeFile {
		next.Files--
		if !appends {
			next.Bytes -= old.Size
		}
	}
	return m.grow("content", now, next)
}

// roomForPath refuses to put the path p of the snapshot in, likewise.
func (m *meter) roomForPath(ctx context.Context, snapshot cas.Digest, p string) error {
	now, tree := m.head()
	if q := m.limits().Quota; q.Bytes <= 0 && q.Entries <= 0 {
		return nil
	}
	next := now
	old, missing, err := m.lookup(ctx, tree, p)
	if err == nil && old != nil {
		err = m.count(ctx, tree, p, *old, &next, -1)
	}
	if err != nil {
		return err
	}
	next.Dirs += missing
	put, err := m.store.Lookup(ctx, snapshot, p)
	if err == nil {
		err = m.count(ctx, snapshot, p, put, &next, 1)
	}
	if err != nil {
		return storeError("path", err)
	}
	return m.grow("path", now, next)
}

// lookup gives what the tree has at p, nil for nothing, and how many of the
// directories above p are missing.
func (m *meter) lookup(ctx context.Context, tree cas.Digest, p string) (*cas.Entry, int64, error) {
	missing := int64(0)
	for at := p; at != "."; at = path.Dir(at) {
		err := cas.ErrNotFound
		var x cas.Entry
		if !tree.IsZero() {
			x, err = m.store.Lookup(ctx, tree, at)
		}
		switch {
		case err == nil && at == p:
			return &x, 0, nil
		case err == nil, errors.Is(err, cas.ErrNotDir): // below a symlink: not known
			return nil, missing, nil
		case !errors.Is(err, cas.ErrNotFound):
			return nil, 0, err
		case at != p:
			missing++
		}
	}
	return nil, missing, nil
}

// count adds an entry and all below it to s, so many times.
func (m *meter) count(ctx context.Context, tree cas.Digest, p string, x cas.Entry, s *cas.TreeStats, times int64) error {
	one := func(_ string, x cas.Entry) error {
		count(s, x, times)
		return ctx.Err()
	}
	if err := one(p, x); err != nil || x.Type != cas.TypeDir {
		return err
	}
	return m.store.Walk(ctx, tree, p, one)
}

// grow refuses a step from one content to another that leaves the workspace
// over a quota and larger than it is.
func (m *meter) grow(field string, now, next cas.TreeStats) error {
	o := cmp.Or(m.passed(next), m.over.Load())
	if o == nil || (next.Bytes <= now.Bytes && entries(next) <= entries(now)) {
		return nil
	}
	remedy := "remove files first, or ask the operator for a larger quota"
	if m.dir.hasHome() || m.leftAtHome() != (homelimits.Usage{}) {
		remedy += "; the persistent home counts too"
	}
	unit := strings.TrimPrefix(o.Limit, "workspace_") // bytes or entries
	return problem.Limit(field, fmt.Sprintf("%d %s (limits.%s): the workspace would hold %d %[2]s", o.Most, unit, o.Limit, o.Have), remedy)
}

// checkRoom refuses a write that would exceed the quota together with what the head
// lacks: the persistent home, and the files of commands that would be stopped for it.
func (m *meter) checkRoom(growth, staged int64, busy bool) error {
	most, home := m.limits().Quota.Bytes, m.dir.hasHome()
	left := m.leftAtHome().Bytes
	headHasAll := !busy && !home && left == 0
	if most <= 0 || growth <= 0 || headHasAll {
		return nil
	}
	counted, uncounted := m.dir.Tree(), growth+left
	if home { // as in measure; this includes the staged file
		counted, uncounted = m.dir.path, uncounted-staged
	}
	dir, err := os.Open(counted)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	now, err := m.tally.Count(dir, diskquota.Limits{Bytes: max(1, most-uncounted)})
	if err != nil {
		return err
	}
	after := now.Bytes + uncounted
	return m.grow("content", cas.TreeStats{Bytes: after - growth}, cas.TreeStats{Bytes: after})
}
