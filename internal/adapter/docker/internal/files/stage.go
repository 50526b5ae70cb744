package files

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/linux/bindcopy"
)

// temporaryPrefix is also that of uploads in an instance.
const temporaryPrefix = ".skerry-upload-"

// parallelSyncs lets a file system make several files durable at a time.
const parallelSyncs = 32

func (c *change) writes() bool { return c.action >= add && c.action != remove }

// temporary is the same in each attempt, so that a later one removes what an interrupted one has left.
func (p *plan) temporary(name string) string {
	return path.Join(path.Dir(name), fmt.Sprintf("%s%.12x", temporaryPrefix, sha256.Sum256([]byte(p.ID+name))))
}

// stage writes the new versions in their own directories, whose groups and ACLs they inherit.
func (p *plan) stage(ctx context.Context) error {
	for _, c := range p.changes {
		if err := p.prepare(c); err != nil {
			return about(c.name, err)
		}
	}
	var syncs errgroup.Group
	syncs.SetLimit(parallelSyncs)
	isPending := func(c *change) bool { return c.writes() && !c.filled }
	err := p.fetch(ctx, p.changes, isPending, func(c *change, content io.Reader) error { return p.receive(c, content, &syncs) })
	if failed := syncs.Wait(); err == nil {
		err = failed
	}
	if err != nil || len(p.changes) == 0 {
		return err
	}
	for _, c := range p.changes {
		p.incomplete = p.incomplete || isPending(c)
	}
	epoch := p.Epoch
	if err := p.identify(ctx); err != nil || p.Epoch == epoch {
		return err
	}
	return errMoving
}

// prepare chooses the temporary name, and makes a directory or link there.
func (p *plan) prepare(c *change) error {
	if c.name != c.source.dir {
		c.stage, c.staged = c.source, p.temporary(c.name)
	}
	if parent := p.byName[path.Dir(c.name)]; parent != nil && parent.writes() && c.writes() {
		c.staged, c.nested = path.Join(parent.staged, path.Base(c.name)), true
	}
	if !c.writes() {
		return nil
	}
	c.discard()
	if err := p.store.fault("stage"); err != nil || c.want.Type == bindcopy.File {
		return err
	}
	c.filled = true
	if c.want.Type == bindcopy.Symlink {
		return c.stage.root.Symlink(c.want.Link, c.stage.path(c.staged))
	}
	mode, final := c.creationMode()
	if err := c.stage.root.Mkdir(c.stage.path(c.staged), mode.Perm()); err != nil || final {
		return err
	}
	return c.stage.setMode(c.staged, 0, mode)
}

func (c *change) discard() {
	if c.staged == "" || c.nested {
		return
	}
	if dir, _ := c.stage.stamp(path.Dir(c.staged)); dir.Type == bindcopy.Directory {
		_ = c.stage.root.RemoveAll(c.stage.path(c.staged)) // copies ignore what stays
	}
}

// usable keeps the owner's access, which later copies need.
func usable(s stamp) fs.FileMode {
	if s.Type == bindcopy.Directory {
		return s.Mode | 0o700
	}
	return s.Mode | 0o400
}

// creationMode undoes the container's umask below a default ACL, where none applies. That mode is final.
func (c *change) creationMode() (mode fs.FileMode, final bool) {
	mode = usable(c.want)
	usual := mode&^fs.ModeSetgid == 0o644 || mode&^fs.ModeSetgid == 0o755
	if usual && c.action == add && c.stage.check(path.Dir(c.staged), os.O_RDONLY, hasDefaultACL) {
		return mode | 0o022, true
	}
	return mode, false
}

// setMode keeps a set-gid bit that the container has not removed. It avoids a needless chmod, which can clear that.
func (s source) setMode(name string, was, want fs.FileMode) error {
	now, err := s.stamp(name)
	want |= now.Mode & fs.ModeSetgid &^ was
	if err != nil || now.Mode == want {
		return err
	}
	return s.root.Chmod(s.path(name), want)
}

func (s source) setTime(name string, want stamp) error {
	return s.root.Chtimes(s.path(name), time.Time{}, time.Unix(0, want.Time))
}

func (p *plan) receive(c *change, content io.Reader, syncs *errgroup.Group) error {
	if err := p.store.fault("stage"); err != nil {
		return err
	}
	mode, final := c.creationMode()
	f, err := p.create(c, mode)
	if err != nil {
		return err
	}
	c.digest, err = digest(content, copyTo(f))
	if err == nil && !final {
		err = c.stage.setMode(c.staged, 0, mode)
	}
	if err == nil {
		err = c.stage.setTime(c.staged, c.want)
	}
	if err != nil {
		f.Close()
		return errors.Join(err, c.stage.root.Remove(c.stage.path(c.staged)))
	}
	c.filled = true
	syncs.Go(func() error { return about(c.name, syncAndClose(f)) })
	return nil
}

// create uses the listener's directory for a writable file in a directory that is not.
func (p *plan) create(c *change, mode fs.FileMode) (*os.File, error) {
	const flags = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	f, err := c.stage.root.OpenFile(c.stage.path(c.staged), flags, mode)
	if c.action == overwrite && (errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)) {
		root, err := os.OpenRoot(p.store.cfg.Dir)
		if err != nil {
			return nil, err
		}
		c.stage, c.staged = source{root: root, top: ".", dir: "."}, path.Base(c.staged)
		p.client = append(p.client, c.stage) // which closes it
		c.discard()
		return root.OpenFile(c.staged, flags, mode)
	}
	if err == nil && c.found.Type == bindcopy.File {
		if old, err := c.source.open(c.name, os.O_RDONLY); err == nil {
			inherit(f, old)
			old.Close()
		}
	}
	return f, err
}

// syncAndClose accepts a file system that cannot sync, as some cannot for directories.
func syncAndClose(f *os.File) error {
	if err := f.Sync(); err != nil && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		f.Close()
		return err
	}
	return f.Close()
}
