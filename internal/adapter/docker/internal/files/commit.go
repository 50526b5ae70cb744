package files

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"skerry.internal/internal/linux/bindcopy"
)

// done records that both sides have the container's version.
func (p *plan) done(c *change) error {
	now, err := c.source.stamp(c.name)
	if now.Type != c.want.Type || now.Size != c.want.Size || now.Link != c.want.Link { // the client has changed it again
		now = c.want.Portable()
	}
	now.Recent = now.Recent || now.Time != c.want.Time
	p.set(c.name, record{Client: now, Container: c.want, Digest: c.digest})
	return err
}

// install gives a staged version its name.
func (p *plan) install(c *change) error {
	if c.nested {
		return p.done(c)
	}
	if err := p.store.fault("install"); err != nil {
		return err
	}
	if err := p.verify(c); err != nil {
		return err
	}
	s, aside := c.source, ""
	if c.action == rescue || c.action == replace && (c.found.Type == bindcopy.Directory || c.want.Type == bindcopy.Directory) {
		aside = path.Join(path.Dir(c.name), fmt.Sprintf("%.56s.interrupted-%.8s", path.Base(c.name), rand.Text()))
		if err := s.root.Rename(s.path(c.name), s.path(aside)); err != nil {
			return err
		}
	}
	if err := s.root.Rename(s.path(c.staged), s.path(c.name)); err != nil {
		return err
	}
	if c.action == rescue {
		p.store.cfg.Warn(fmt.Sprintf("an interrupted copy to %q is now complete; what the file had meanwhile is in %q", "/"+c.name, "/"+aside))
	} else {
		c.displaced = aside
	}
	return p.done(c)
}

// removeDisplaced removes what has made way for another type.
func (*plan) removeDisplaced(c *change) error {
	if c.displaced == "" {
		return nil
	}
	return c.source.root.RemoveAll(c.source.path(c.displaced))
}

func (p *plan) mark(c *change) error {
	r := c.old
	r.Writing = true
	p.set(c.name, r)
	return nil
}

// announce keeps a later pull from taking this version for the client's own.
func (p *plan) announce(c *change) error {
	r := c.old
	r.Arriving = c.digest
	p.set(c.name, r)
	return nil
}

// copyRange writes a part of the staged version to the client's file, and waits for the disk.
func (c *change) copyRange(flags int, from, to int64) (written int64, _ error) {
	staged, err := c.stage.open(c.staged, os.O_RDONLY)
	if err != nil {
		return 0, err
	}
	defer staged.Close()
	f, err := c.source.open(c.name, os.O_WRONLY|flags)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	written, err = io.Copy(f, io.NewSectionReader(staged, from, to-from))
	if err == nil && to < c.found.Size {
		err = f.Truncate(to)
	}
	if err != nil {
		return written, err
	}
	return written, syncAndClose(f)
}

// extend appends, so that it overwrites nothing that a program of the client appends concurrently.
func (p *plan) extend(c *change) (err error) {
	if err := p.store.fault("extend"); err != nil {
		return err
	}
	if err := p.verify(c); err != nil || c.want.Size <= c.found.Size {
		return err
	}
	c.appended, err = c.copyRange(os.O_APPEND, c.found.Size, c.want.Size)
	return err
}

// shrink undoes mark and extend.
func (p *plan) shrink(c *change) error {
	undo := func(f *os.File) bool {
		info, err := f.Stat()
		return err == nil && info.Size() <= c.found.Size+c.appended && f.Truncate(c.found.Size) == nil
	}
	if c.appended > 0 {
		if !c.source.check(c.name, os.O_WRONLY, undo) {
			return nil
		}
		_ = c.source.setTime(c.name, c.found) // only its owner can
	}
	p.set(c.name, c.old)
	return nil
}

func (p *plan) overwrite(c *change) error {
	if err := p.store.fault("overwrite"); err != nil {
		return err
	}
	if c.appended == 0 {
		if err := p.verify(c); err != nil {
			p.set(c.name, c.old)
			return err
		}
	}
	if _, err := c.copyRange(0, 0, min(c.want.Size, c.found.Size)); err != nil {
		return err
	}
	if err := c.setMetadata(); err != nil {
		return err
	}
	return p.done(c)
}

// setMetadata applies what the container has changed, unless the file is another user's.
func (c *change) setMetadata() (err error) {
	was := c.old.Container
	if was.Type != c.want.Type || c.old.Doubted {
		return nil
	}
	if was.Time != c.want.Time || c.action == overwrite {
		err = c.source.setTime(c.name, c.want)
	}
	if err == nil && was.Mode != c.want.Mode {
		err = c.source.setMode(c.name, was.Mode, usable(c.want))
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}

// adjust leaves a change of the client for the next push.
func (p *plan) adjust(c *change) error {
	switch {
	case p.byName[c.name] != c: // a directory that was restored
	case c.want.Type == bindcopy.Missing:
		p.set(c.name, record{})
	case c.action == keep || c.digest == c.old.Digest && c.want.Portable().Equal(c.old.Container.Portable()):
		p.set(c.name, record{Client: c.old.Client, Container: c.want, Digest: c.old.Digest})
	case p.verify(c) == nil:
		if err := c.setMetadata(); err != nil {
			return err
		}
		return p.done(c)
	}
	return nil
}

// remove leaves what the client has changed or added.
func (p *plan) remove(c *change) error {
	if err := p.store.fault("remove"); err != nil {
		return err
	}
	err := p.verify(c)
	if err == nil {
		err = c.source.root.Remove(c.source.path(c.name))
	}
	if unlessGone(err) != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, errMoving) {
		return err
	}
	p.set(c.name, record{})
	return nil
}
