package workspace

import (
	"context"
	"fmt"
	"io"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/filetools/textform"
	"skerry.internal/proto/problem"
)

// MaxEdited is the size in bytes of the largest file that Edit reads and writes.
const MaxEdited = textform.MaxEdited

// Edit asks for an exact text in a file to be replaced.
type Edit struct {
	Path     string
	Old, New string
	// All replaces every occurrence; without it there must be exactly one.
	All bool
	// Encoding of the file; empty: detect it.
	Encoding string
}

// CheckEdit validates the request's fields.
func (w *writer) CheckEdit(e Edit) error {
	if _, err := w.Check(Write{Path: e.Path}); err != nil {
		return err
	}
	return e.text().Check()
}

// Edit replaces the text and says how many times. The caller holds the lane.
func (w *writer) Edit(ctx context.Context, e Edit) (int, error) {
	if err := w.CheckEdit(e); err != nil {
		return 0, err
	}
	p, err := targetPath(w.dir.Tree(), e.Path)
	if err != nil {
		return 0, err
	}
	var read unix.Stat_t
	content, err := w.readToEdit(p, &read)
	if err != nil {
		return 0, err
	}
	content, count, err := e.text().Apply(content)
	if err != nil {
		return 0, err
	}
	staged, err := w.Stage()
	if err != nil {
		return 0, err
	}
	defer func() { _ = staged.Close() }()
	if _, err := staged.Write(content); err != nil {
		return 0, err
	}
	staged.edited = &read
	return count, staged.Install(ctx, Write{Path: p, IfExists: IfExistsOverwrite})
}

func (e Edit) text() textform.Edit {
	return textform.Edit{Old: e.Old, New: e.New, All: e.All, Encoding: e.Encoding}
}

func (w *writer) readToEdit(p string, is *unix.Stat_t) ([]byte, error) {
	file, err := w.openToEdit(p, is)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	if is.Size > MaxEdited {
		return nil, problem.Limit("path", fmt.Sprintf("%d bytes a file", MaxEdited), "change the file by a command, for example sed")
	}
	return io.ReadAll(io.LimitReader(file, MaxEdited))
}

// openToEdit opens a regular file beneath the workspace. Its last component is
// not followed, as no write does.
func (w *writer) openToEdit(p string, is *unix.Stat_t) (*os.File, error) {
	parent, err := w.parentOf(p, false)
	if err != nil {
		return nil, err
	}
	defer func() { _ = parent.Close() }()
	if err := unix.Fstatat(int(parent.Fd()), path.Base(p), is, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return nil, pathError(err)
	}
	if is.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil, notAFile("edit a regular file, or the link's target", "%s is not a regular file", Display(path.Base(p)))
	}
	return openSame(int(parent.Fd()), path.Base(p), unix.O_RDONLY, is)
}
