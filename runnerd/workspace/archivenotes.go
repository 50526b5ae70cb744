package workspace

import (
	"archive/tar"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/api/uploadnote"
	"skerry.internal/internal/base/filetime"
)

// addNote keeps the instruction in a global header, if that has one.
func (im *Import) addNote(h *tar.Header) error {
	note := uploadnote.Parse(h)
	p, err := CleanPath("path", note.Path)
	if err != nil || p == "" {
		return err
	}
	p = strings.Clone(p)
	if err := im.count(p, &tar.Header{Linkname: note.Expect}); err != nil {
		return err
	}
	if note.Expect != "" {
		im.expected[p] = strings.Clone(note.Expect)
	}
	writable := im.w.writer.floor.CheckWrite("path", p) == nil
	switch {
	case !writable:
	case !note.Modified.IsZero():
		im.dated = append(im.dated, uploadnote.Note{Path: p, Modified: note.Modified, Seen: note.Seen})
	case !note.Touch.IsZero():
		im.touched = append(im.touched, filetime.File{Path: p, Time: note.Touch})
	}
	return nil
}

// conflicts reports whether replacing item's path would lose a change that the sender has not seen,
// and then lists the path as skipped. The head must have caught up with running commands.
func (im *Import) conflicts(head *treeView, item Placement) bool {
	if len(im.expected) == 0 {
		return false
	}
	have, exists := head.entry(item.Path)
	content := have.Target
	if have.Type == cas.TypeFile {
		content = have.Digest.String()
	}
	expected := !exists || have.Type == cas.TypeDir || content == im.expected[item.Path] || same(have, item.Entry, false)
	if expected && !im.hasUncommittedWrite(item.Path, have) {
		return false
	}
	skip(im.summary, item.Path, "file", uploadnote.Conflict)
	im.unplaced[item.Path] = true
	return true
}

// hasUncommittedWrite reports whether a running command has changed a file that it still has open.
// A commit keeps the earlier version of such a file.
func (im *Import) hasUncommittedWrite(p string, committed cas.Entry) bool {
	if !im.w.writer.busy() {
		return false
	}
	parent, err := im.w.writer.parentOf(p, false)
	if err != nil {
		return false
	}
	defer func() { _ = parent.Close() }()
	var st unix.Stat_t
	if unix.Fstatat(int(parent.Fd()), path.Base(p), &st, unix.AT_SYMLINK_NOFOLLOW) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return false
	}
	return st.Size != committed.Size || st.Mtim.Nano() != committed.MTime.UnixNano()
}
