package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/proto/problem"
)

// Placement is an entry of a tree in the store and where it is to lie in the
// workspace. A directory is made without what it holds.
type Placement struct {
	// Path is workspace-relative, clean, raw bytes; Place checks it.
	Path  string
	Entry cas.Entry
	// Source is the path that the entry is copied from, if any. A sensitive entry is
	// placed only if it keeps the names that make it sensitive.
	Source string
}

// Place puts entries into the directory, one rename each, and gives for each nil
// when it lies there now, or lay there with the same content, else why not. What
// exists with another content is replaced only if overwrite, and a directory
// never. No symlink is followed, not even one that stays inside. The caller
// holds the lane, and commits. An error means that none of it was tried.
func (w *writer) Place(ctx context.Context, items []Placement, overwrite bool) ([]error, error) {
	root, err := os.Open(w.dir.Tree())
	if err != nil {
		return nil, fmt.Errorf("open workspace: %w", err)
	}
	defer func() { _ = root.Close() }()
	stage, err := w.dir.temp("place-*")
	if err != nil {
		return nil, noRoom(fmt.Errorf("stage files: %w", err))
	}
	defer w.dir.removeTemp(stage)
	now, tree := w.meter.head()
	p := &placer{w: w, ctx: ctx, root: root, stage: stage, overwrite: overwrite, now: now, next: now,
		seen: &treeView{ctx: ctx, store: w.store, tree: tree, dirs: map[string]*dirView{}}, errs: make([]error, len(items)), independent: map[string]bool{}}
	p.decide(items)
	if len(p.put) == 0 {
		return p.errs, nil
	}
	p.makeAll(items)
	p.putAll(items)
	if err := unix.Syncfs(int(root.Fd())); err != nil {
		return nil, noRoom(fmt.Errorf("force files to disk: %w", err))
	}
	return p.errs, nil
}

// placer is one Place.
type placer struct {
	w         *writer
	ctx       context.Context //nolint:containedctx // lives as long as the call
	root      *os.File
	stage     string
	overwrite bool
	seen      *treeView
	now, next cas.TreeStats
	errs      []error
	put       []int    // items that are to be put there, by index
	made      []string // host path of each of them, staged; "" for directories
	// independent has the paths to be put: true if one item replaces a file of the
	// head there, which needs no other item first.
	independent map[string]bool
}

// decide finds what is to be done, in the order of the items, as if each were
// done at once.
func (p *placer) decide(items []Placement) {
	for i, item := range items {
		todo, err := p.decideOne(item)
		if err == nil {
			err = p.ctx.Err()
		}
		if p.errs[i] = err; err == nil && todo {
			p.put = append(p.put, i)
		}
	}
}

// Placed reports whether Place would accept item without writing, if have is at its path.
func (w *writer) Placed(item Placement, have cas.Entry, overwrite bool) bool {
	return same(have, item.Entry, overwrite) && w.checkPlacement(item) == nil
}

func (w *writer) checkPlacement(item Placement) error {
	p := item.Path
	clean, err := CleanPath("path", p)
	if err == nil {
		err = w.floor.checkCopy(item.Source, clean)
	}
	if err == nil && (clean == "" || clean != p) {
		return problem.Invalid("path", "name a file below the workspace", "%q is not a clean path", clip(p))
	}
	return err
}

func (p *placer) decideOne(item Placement) (todo bool, err error) {
	clean := item.Path
	if err := p.w.checkPlacement(item); err != nil {
		return false, err
	}
	parent, missing, err := p.seen.dir(path.Dir(clean))
	if err != nil {
		return false, err
	}
	have, exists := parent.find(path.Base(clean))
	if exists {
		if same(have, item.Entry, p.overwrite) {
			return false, nil
		}
		if err := p.mayReplace(have, item.Entry); err != nil {
			return false, err
		}
	}
	_, again := p.independent[clean]
	p.independent[clean] = exists && !again
	return true, p.account(clean, item.Entry, have, exists, missing)
}

// same reports whether what lies there is what is to be put there. A mode alone
// is no conflict, but overwriting brings it.
func same(have, want cas.Entry, overwrite bool) bool {
	if have.Type != want.Type {
		return false
	}
	switch want.Type {
	case cas.TypeDir:
		return true
	case cas.TypeSymlink:
		return have.Target == want.Target
	default:
		return have.Digest == want.Digest && have.Size == want.Size && (!overwrite || have.Mode == want.Mode)
	}
}

func (p *placer) mayReplace(have, want cas.Entry) error {
	switch {
	case have.Type == cas.TypeDir || want.Type == cas.TypeDir:
		return problem.New(connect.CodeFailedPrecondition, problem.NotAFile, "delete it first, or choose another target", "the destination is a %s, which a %s cannot replace", have.Type, want.Type)
	case !p.overwrite:
		return problem.New(connect.CodeAlreadyExists, problem.FileConflict, "set conflict to overwrite, or choose another target", "a different %s exists at the destination", have.Type)
	}
	return nil
}

// account holds the quota against the step and notes it.
func (p *placer) account(clean string, want, have cas.Entry, exists bool, missing int64) error {
	next := p.next
	next.Dirs += missing
	if exists {
		count(&next, have, -1)
	}
	count(&next, want, 1)
	if err := p.w.meter.grow("content", p.now, next); err != nil {
		return err
	}
	p.next = next
	p.seen.set(clean, want)
	return nil
}

func count(s *cas.TreeStats, x cas.Entry, times int64) {
	switch x.Type {
	case cas.TypeFile:
		s.Files += times
		s.Bytes += times * x.Size
	case cas.TypeSymlink:
		s.Symlinks += times
	case cas.TypeDir:
		s.Dirs += times
	}
}

// makeAll makes the files beside the workspace. When that fails, each is made
// for itself, so that only the one at fault fails.
func (p *placer) makeAll(items []Placement) {
	p.made = make([]string, len(p.put))
	var some []int
	for at, i := range p.put {
		if items[i].Entry.Type != cas.TypeDir {
			some = append(some, at)
		}
	}
	if len(some) == 0 || p.restore(items, some, "all") == nil {
		return
	}
	for _, at := range some {
		if err := p.restore(items, []int{at}, fmt.Sprintf("one%d", at)); err != nil {
			p.errs[p.put[at]] = placeProblem(err)
		}
	}
}

// restore makes the given items in a directory of the stage, which as a tree
// has them under numbers.
func (p *placer) restore(items []Placement, some []int, name string) error {
	dir := &cas.Directory{Root: true, Mode: 0o700, MTime: time.Unix(1, 0)}
	for _, at := range some {
		x := items[p.put[at]].Entry
		x.Name = fmt.Sprintf("%08d", at)
		dir.Entries = append(dir.Entries, x)
	}
	store := p.w.store
	tree, err := store.PutDirectory(p.ctx, dir)
	if err != nil {
		return err
	}
	made := p.stage + "/" + name
	uid, gid := p.w.dir.owner()
	if _, err := store.Restore(p.ctx, tree, made, cas.RestoreOptions{UID: uid, GID: gid}); err != nil {
		return err
	}
	for _, at := range some {
		p.made[at] = fmt.Sprintf("%s/%08d", made, at)
	}
	return nil
}

// concurrentReplacements is how many files are replaced at a time. Freeing the old
// file's blocks can wait for the disk.
const concurrentReplacements = 8

func (p *placer) putAll(items []Placement) {
	var replacing errgroup.Group
	replacing.SetLimit(concurrentReplacements)
	for at, i := range p.put {
		put := func() error {
			p.errs[i] = placeProblem(p.putOne(items[i], p.made[at]))
			return nil
		}
		switch {
		case p.errs[i] != nil:
		case p.independent[items[i].Path]:
			replacing.Go(put)
		default:
			_ = put()
		}
	}
	_ = replacing.Wait() // the errors are in p.errs
}

func placeProblem(err error) error {
	var typed *problem.Error
	switch {
	case err == nil || errors.As(err, &typed):
		return err
	case errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, cas.ErrCorrupt), errors.Is(err, cas.ErrNotFound):
		return problem.New(connect.CodeDataLoss, problem.StoreFailed, "start another transfer; the runner's log names the object", "the content is damaged in the runner's store").Because(err)
	}
	out := pathError(err)
	if errors.As(out, &typed) {
		return out
	}
	return problem.New(connect.CodeInternal, problem.Internal, "see the runner's log", "the runner could not write it").Because(err)
}

func (p *placer) putOne(item Placement, made string) error {
	parent, err := p.parent(path.Dir(item.Path))
	if err != nil {
		return err
	}
	defer func() { _ = parent.Close() }()
	name := path.Base(item.Path)
	if item.Entry.Type == cas.TypeDir {
		return p.mkdir(parent, name, item.Entry.Mode)
	}
	dir := int(parent.Fd())
	p.w.markComplete(unix.AT_FDCWD, made)
	err = atomicfile.RenameNoReplace(unix.AT_FDCWD, made, dir, name)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	if !p.overwrite { // the head has not got it: a device, a pipe, a socket
		return problem.New(connect.CodeAlreadyExists, problem.FileConflict, "delete it first, or choose another target", "the destination has uncommitted content")
	}
	var st unix.Stat_t
	if err := unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	if kind := st.Mode & unix.S_IFMT; kind != unix.S_IFREG && kind != unix.S_IFLNK {
		return problem.New(connect.CodeFailedPrecondition, problem.NotAFile, "delete it first, or choose another target", "the destination is not a file")
	}
	return unix.Renameat(unix.AT_FDCWD, made, dir, name)
}

// parent opens a directory beneath the workspace, making what is missing. The
// kernel refuses every symlink on the way.
func (p *placer) parent(dir string) (*os.File, error) {
	at := cmp.Or(dir, ".")
	f, err := p.openBeneath(at)
	if err == nil || !errors.Is(err, fs.ErrNotExist) || at == "." {
		return f, err
	}
	above, err := p.parent(path.Dir(at))
	if err != nil {
		return nil, err
	}
	defer func() { _ = above.Close() }()
	if err := p.mkdir(above, path.Base(at), 0o755); err != nil {
		return nil, err
	}
	return p.openBeneath(at)
}

// openBeneath walks down a component at a time: none of them may be a symlink.
func (p *placer) openBeneath(dir string) (*os.File, error) {
	const flags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC | unix.O_NONBLOCK
	at, err := unix.Openat(int(p.root.Fd()), ".", flags, 0)
	if err != nil {
		return nil, err
	}
	for name := range strings.SplitSeq(dir, "/") {
		next, err := unix.Openat(at, name, flags, 0)
		if errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
			err = notDirectory(at, name, err)
		}
		_ = unix.Close(at)
		if err != nil {
			return nil, err
		}
		at = next
	}
	return os.NewFile(uintptr(at), dir), nil
}

// notDirectory says what is in a directory's place.
func notDirectory(at int, name string, err error) error {
	var st unix.Stat_t
	if unix.Fstatat(at, name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && st.Mode&unix.S_IFMT == unix.S_IFLNK {
		return symlinkInPath()
	}
	return err
}

func symlinkInPath() *problem.Error {
	e := problem.New(connect.CodeInvalidArgument, problem.PathOutside, "choose a target whose parents are directories", "a parent of the path is a symlink")
	e.Field = "path"
	return e
}

func (p *placer) mkdir(parent *os.File, name string, mode uint32) error {
	err := unix.Mkdirat(int(parent.Fd()), name, 0o700)
	if errors.Is(err, fs.ErrExist) {
		var st unix.Stat_t
		if err = unix.Fstatat(int(parent.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW); err == nil && st.Mode&unix.S_IFMT != unix.S_IFDIR {
			return notDirectory(int(parent.Fd()), name, unix.ENOTDIR)
		}
		return err
	}
	if err != nil {
		return err
	}
	fd, err := unix.Openat(int(parent.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if p.w.dir.uid >= 0 {
		uid, gid := p.w.dir.owner()
		if err := unix.Fchown(fd, uid, gid); err != nil {
			return err
		}
	}
	return unix.Fchmod(fd, mode&0o777|0o700) // what comes into it needs the right
}
