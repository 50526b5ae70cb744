package imagebuild

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	mode "github.com/tonistiigi/dchapes-mode"

	"skerry.internal/internal/adapter/instanceio"
)

// Records of tar entries. Package instancefs describes paxExact and inodePrefix.
const (
	paxExact    = "SKERRY.exact"
	paxComment  = "comment"
	inodePrefix = "inode "
	// onlyParent is the comment of a directory that is copied only for the sake of an entry in it.
	onlyParent = "parent"
)

// SetMode parses an octal or symbolic mode.
func (to *Target) SetMode(text string) error {
	if octal, err := strconv.ParseUint(text, 8, 12); err == nil {
		to.Mode = new(uint32(octal))
		return nil
	}
	if _, err := mode.Parse(text); err != nil || strings.ContainsAny(text, "0123456789") {
		return fmt.Errorf("%q is not a mode, such as 755 or u+x", text)
	}
	to.SymbolicMode = text
	return nil
}

// TarMode returns the permission, set-id and sticky bits.
func TarMode(m fs.FileMode) int64 {
	bits := int64(m.Perm())
	for i, flag := range []fs.FileMode{fs.ModeSticky, fs.ModeSetgid, fs.ModeSetuid} {
		if m&flag != 0 {
			bits |= 0o1000 << i
		}
	}
	return bits
}

// destination is a Target in a machine.
type destination struct {
	Target
	owner    owner
	symbolic mode.Set
	isDir    bool
}

func (m machine) copy(ctx context.Context, sources []Source, to Target) error {
	d, err := m.destination(ctx, to)
	if err != nil || len(sources) == 0 {
		return err
	}
	return m.unpack(ctx, func(w *tar.Writer) error {
		for i, source := range sources {
			if i > 0 && !d.isDir {
				m.report(fmt.Sprintf("warning: each source replaces the file %s; end it with / to copy into a directory", to.Path))
			}
			if err := d.add(w, source); err != nil {
				return err
			}
		}
		return nil
	})
}

func (m machine) destination(ctx context.Context, to Target) (_ *destination, err error) {
	d := &destination{Target: to}
	if d.owner, err = m.owner(ctx, to.Owner, to.BuildKit); err != nil {
		return nil, err
	}
	if to.SymbolicMode != "" {
		if d.symbolic, err = mode.Parse(to.SymbolicMode); err != nil {
			return nil, err
		}
	}
	d.Path = path.Clean(to.Path)
	if d.isDir, err = m.isDirectory(ctx, d.Path); err != nil || d.isDir {
		return d, err
	}
	d.isDir = strings.HasSuffix(to.Path, "/")
	if to.BuildKit {
		d.Path, err = m.followLinks(ctx, d.Path)
	}
	return d, err
}

func (m machine) isDirectory(ctx context.Context, name string) (bool, error) {
	info, err := m.Stat(ctx, name)
	if connect.CodeOf(err) == connect.CodeNotFound {
		return false, nil
	}
	return info.GetType() == instanceio.Directory, err
}

// add writes the entries of a source, after the directories that they need.
func (d *destination) add(w *tar.Writer, source Source) error {
	d.isDir = d.isDir || source.Name == ""
	dir, dirMode := d.Path, int64(0o755)
	if !d.isDir {
		dir = path.Dir(dir)
	}
	if d.BuildKit && d.Mode != nil && !source.Archive {
		dirMode = int64(*d.Mode & 0o777)
	}
	if err := d.owner.addDirectory(w, dir, dirMode); err != nil {
		return err
	}
	written := map[string]string{} // names by inode
	return source.Walk(func(h *tar.Header, content io.Reader) error {
		out := d.entry(h)
		if d.BuildKit && isMounted(out.Name) {
			return nil
		}
		if source.Archive {
			return writeEntry(w, out, content)
		}
		out.Mode = d.modeOf(out)
		if inode, linked := strings.CutPrefix(h.PAXRecords[paxComment], inodePrefix); linked {
			if other := written[inode]; other != "" {
				out.Typeflag, out.Linkname, out.Size = tar.TypeLink, other, 0
			}
			written[inode] = out.Name
		}
		return writeEntry(w, out, content)
	})
}

// isMounted reports whether a mount hides a path of the image in every container.
func isMounted(name string) bool {
	top, _, _ := strings.Cut(name[1:], "/")
	return top == "dev" || top == "proc" || top == "sys"
}

// entry gives a source's entry its path and owner.
func (d *destination) entry(h *tar.Header) *tar.Header {
	out := &tar.Header{Typeflag: h.Typeflag, Name: d.Path, Linkname: h.Linkname, Size: h.Size, Mode: h.Mode & 0o7777, Uid: h.Uid, Gid: h.Gid}
	out.ModTime = h.ModTime.Truncate(time.Second) // the writer would round it up, which invalidates Python's bytecode
	if d.isDir {
		out.Name = path.Join(d.Path, path.Clean("/"+h.Name))
	}
	if h.Typeflag == tar.TypeLink {
		out.Linkname = path.Join(d.Path, path.Clean("/"+h.Linkname))
	}
	if d.Owner != "" {
		out.Uid, out.Gid = d.owner.uid, d.owner.gid
	}
	isTop := d.isDir && out.Name == d.Path
	if d.BuildKit && !isTop && h.PAXRecords[paxComment] != onlyParent {
		out.PAXRecords = map[string]string{paxExact: "1"}
	}
	return out
}

func (d *destination) modeOf(h *tar.Header) int64 {
	switch {
	case d.SymbolicMode != "":
		return TarMode(d.symbolic.Apply(h.FileInfo().Mode()))
	case d.Mode != nil:
		return int64(*d.Mode)
	}
	return h.Mode
}
