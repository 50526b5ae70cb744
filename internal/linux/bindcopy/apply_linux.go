package bindcopy

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// Apply makes the changes of a stream in order. It fails with EEXIST at a name that has changed meanwhile.
// It does not wait for the disk: see Identity.Epoch.
func (v Volume) Apply(changes io.Reader) error {
	return Read(changes, func(e Entry, content io.Reader) error {
		err := v.at(e.Name, e.Type != Missing, func(p place) error { return v.change(p, e, content) })
		if gone(err) || errors.Is(err, ErrShrank) {
			err = unix.EEXIST
		}
		if err != nil {
			return fmt.Errorf("write %.200q: %w", e.Name, err)
		}
		return nil
	})
}

func (v Volume) change(p place, e Entry, content io.Reader) error {
	switch {
	case e.TakeFrom != nil:
		return v.give(p, e)
	case e.Type == File:
		return v.write(p, e, content)
	}
	if err := p.vacate(e); err != nil {
		return err
	}
	switch e.Type {
	case Directory:
		dir, err := v.mkdir(p, e)
		if err != nil {
			return err
		}
		defer dir.Close()
		return dir.Chmod(e.Mode)
	case Symlink:
		uid, gid := v.ownerOf(p, e)
		if err := unix.Symlinkat(e.Link, p.dir, p.base); err != nil {
			return err
		}
		return unix.Fchownat(p.dir, p.base, uid, gid, unix.AT_SYMLINK_NOFOLLOW)
	}
	return nil
}

// vacate checks e.Was, and removes what cannot become e. A deletion leaves a directory that has entries.
func (p place) vacate(e Entry) error {
	now, err := p.stamp()
	// The status of a file also changes with its other hard links.
	now.Changed = e.Was.Changed
	switch {
	case gone(err):
		return nil
	case err != nil:
		return err
	case now.Type == Directory && e.Type == Directory:
		return nil
	case now.Type != Other && !now.Equal(e.Was):
		return unix.EEXIST
	case now.Type == File && e.Type == File:
		return nil
	case now.Type != Directory:
		return unix.Unlinkat(p.dir, p.base, 0)
	}
	err = unix.Unlinkat(p.dir, p.base, unix.AT_REMOVEDIR)
	if errors.Is(err, unix.ENOTEMPTY) && e.Type == Missing {
		return nil
	}
	return err
}

func (v Volume) ownerOf(p place, e Entry) (uid, gid int) {
	if e.Owner != nil {
		return v.OnDisk(e.Owner.UID, e.Owner.GID)
	}
	st, err := p.stat()
	if err != nil {
		st, err = place{dir: p.dir}.stat()
	}
	if err != nil {
		return v.OnDisk(0, 0)
	}
	return int(st.Uid), int(st.Gid)
}

// mkdir opens a directory, which may exist.
func (v Volume) mkdir(p place, e Entry) (*os.File, error) {
	uid, gid := v.ownerOf(p, e)
	if err := unix.Mkdirat(p.dir, p.base, 0o755); err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, err
	}
	if err := unix.Fchownat(p.dir, p.base, uid, gid, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return nil, err
	}
	return p.open(unix.O_DIRECTORY)
}

// write changes nothing until all content has come.
func (v Volume) write(p place, e Entry, content io.Reader) error {
	staged, err := os.CreateTemp(v.Dir, "upload-")
	if err != nil {
		return err
	}
	defer os.Remove(staged.Name())
	defer staged.Close()
	if _, err := io.Copy(staged, content); err != nil {
		return err
	}
	if err := p.vacate(e); err != nil {
		return err
	}
	if e.InPlace {
		if err := p.overwrite(staged, e); !gone(err) && !errors.Is(err, unix.ETXTBSY) {
			return err
		}
	}
	if err := staged.Chown(v.ownerOf(p, e)); err != nil {
		return err
	}
	if err := (place{unix.AT_FDCWD, staged.Name()}).setMetadata(staged, e); err != nil {
		return err
	}
	return unix.Renameat(unix.AT_FDCWD, staged.Name(), p.dir, p.base)
}

func (p place) overwrite(staged *os.File, e Entry) error {
	f, err := p.open(unix.O_WRONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, e.Size); errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return err
	}
	if _, err := io.Copy(f, io.NewSectionReader(staged, 0, e.Size)); err != nil {
		return err
	}
	if e.Size < e.Was.Size {
		if err := f.Truncate(e.Size); err != nil {
			return err
		}
	}
	return p.setMetadata(f, e)
}

func (p place) setMetadata(f *os.File, e Entry) error {
	if err := f.Chmod(e.Mode); err != nil {
		return err
	}
	return unix.UtimesNanoAt(p.dir, p.base, []unix.Timespec{{Nsec: unix.UTIME_OMIT}, unix.NsecToTimespec(e.Time)}, unix.AT_SYMLINK_NOFOLLOW)
}

func (v Volume) give(top place, e Entry) error {
	uid, gid := v.OnDisk(e.Owner.UID, e.Owner.GID)
	var from []int
	for _, id := range e.TakeFrom {
		id, _ = v.OnDisk(id, 0)
		from = append(from, id)
	}
	return top.walk(e.Name, func(p place, _ Entry) error {
		st, err := p.stat()
		if err != nil || int(st.Uid) == uid || !slices.Contains(from, int(st.Uid)) {
			return err
		}
		return unix.Fchownat(p.dir, p.base, uid, gid, unix.AT_SYMLINK_NOFOLLOW)
	})
}
