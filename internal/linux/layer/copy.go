package layer

import (
	"encoding/binary"
	"errors"
	"os"
	"path"
	"path/filepath"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
)

// copier writes a view into the helper's root directory.
type copier struct {
	owners owners
	buf    []byte
	links  links
	// share: link files instead of copying them.
	share bool
	// widen: add the lacking mode bits.
	widen bool
	// origins has pairs of inode numbers: a copy's and its source's.
	origins []byte
	// size omits the content that reflinks share.
	size Size
}

func (j job) copyTo(dir string, share bool) (*copier, error) {
	lower, err := openLower(j.Root.Lower)
	if err != nil {
		return nil, err
	}
	if err := confine(dir); err != nil {
		return nil, err
	}
	c := &copier{owners: j.Owners, buf: make([]byte, bufferSize), links: links{}, share: share, widen: j.Op == opMerge}
	return c, c.directory("", lower)
}

func (j job) copy() (Size, error) {
	record, err := os.OpenFile(j.Root.originsFile(), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return Size{}, at("origins", err)
	}
	c, err := j.copyTo(j.Root.Path(), false)
	if err != nil {
		return Size{}, err
	}
	_, err = record.Write(c.origins)
	return c.size, at("origins", errors.Join(err, record.Close()))
}

func (c *copier) directory(prefix string, v view) error {
	entries, err := v.entries()
	if err != nil {
		return at(prefix, err)
	}
	for _, e := range entries {
		name := prefix + "/" + e.name
		if c.share && !e.kind.IsDir() && unix.Linkat(e.in.handle(), e.name, unix.AT_FDCWD, name, 0) == nil {
			continue
		}
		n, err := e.open(c.owners)
		if err != nil {
			return at(name, err)
		}
		if c.widen {
			n.mode |= c.lacking(&n.stat)
		}
		if e.kind.IsDir() {
			n.close()
			err = c.subdirectory(name, n, v)
		} else {
			err = at(name, c.file(name, n))
			n.close()
		}
		if err != nil {
			return err
		}
		var st unix.Stat_t
		if err := unix.Lstat(name, &st); err != nil {
			return at(name, err)
		}
		c.size.Inodes++
		c.origins = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(c.origins, st.Ino), n.stat.Ino)
	}
	return nil
}

// lacking returns the mode bits that a command's user needs to read and execute a file as the image's
// root can. The commands of a daemon that is not root own that root's files.
func (c *copier) lacking(st *unix.Stat_t) uint32 {
	needed := uint32(0o444)
	if st.Mode&0o111 != 0 || st.Mode&unix.S_IFMT == unix.S_IFDIR {
		needed = 0o555
	}
	if c.owners.UID == 0 && st.Uid == 0 {
		needed &= 0o700
	}
	return needed &^ st.Mode
}

func (c *copier) subdirectory(name string, n node, parent view) error {
	if err := unix.Mkdir(name, 0o700); err != nil {
		return at(name, err)
	}
	sub, err := parent.child(path.Base(name), nil)
	if err != nil {
		return at(name, err)
	}
	defer sub.close()
	if err := c.directory(name, sub); err != nil {
		return err
	}
	return at(name, errors.Join(c.owners.applyDir(name, n.attributes), setTime(name, n.mtime)))
}

func (c *copier) file(name string, n node) error {
	if earlier := c.links.first(&n.stat, name); earlier != "" {
		return unix.Link(earlier, name)
	}
	if n.content == nil {
		return c.owners.special(name, n.target, n.attributes)
	}
	return c.owners.file(unix.AT_FDCWD, name, n.attributes, func(fd int) error {
		if n.stat.Size == 0 || unix.IoctlFileClone(fd, int(n.content.Fd())) == nil {
			return nil
		}
		c.size.Bytes += n.stat.Blocks * 512
		return WriteSparse(fd, n.content, n.stat.Size, c.buf)
	})
}

// origins records which file of the image each file of a copy came from.
type origins struct {
	source map[uint64]uint64
	// made is when the copy was complete, by the file system's clock.
	made int64
}

func (r Root) originsFile() string { return filepath.Join(r.Dir, "origins") }

// readOrigins reads what copy recorded. Without the record, every file counts as changed.
func (r Root) readOrigins() *origins {
	o := &origins{source: map[uint64]uint64{}}
	var st unix.Stat_t
	data, err := os.ReadFile(r.originsFile())
	if err != nil || unix.Stat(r.originsFile(), &st) != nil {
		return o
	}
	for o.made = st.Mtim.Nano(); len(data) >= 16; data = data[16:] {
		o.source[binary.LittleEndian.Uint64(data)] = binary.LittleEndian.Uint64(data[8:])
	}
	return o
}

// untouched reports whether the inode is as copy left it.
func (o *origins) untouched(st *unix.Stat_t) bool {
	_, ok := o.source[st.Ino]
	return ok && st.Ctim.Nano() <= o.made
}

// same reports whether e is an unchanged copy of old. It compares more than the change
// time, which may be too coarse to show an early change.
func (o *origins) same(e, old entry) bool {
	now, err := e.stat()
	if err != nil || !o.untouched(now) {
		return false
	}
	before, err := old.stat()
	return err == nil && o.source[now.Ino] == before.Ino && now.Mode == before.Mode && now.Mtim == before.Mtim &&
		(e.kind.IsDir() || now.Size == before.Size)
}

func (j job) merge() (Size, error) {
	c, err := j.copyTo(j.Root.Dir, false)
	if err != nil {
		return Size{}, err
	}
	return c.size, nil
}

func (j job) flatten() error {
	if _, err := j.copyTo(j.Root.Dir, true); err != nil {
		return err
	}
	return AddMountPoints(helperRoot{}, ondemand.MountPoints{Dirs: j.Dirs, Files: j.Files})
}
