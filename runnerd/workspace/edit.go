package workspace

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/proto/problem"
)

// MaxEdited is the size in bytes of the largest file that Edit reads and writes.
const MaxEdited = 8 << 20

// Edit asks for an exact text in a file to be replaced.
type Edit struct {
	Path     string
	Old, New string
	// All replaces every occurrence; without it there must be exactly one.
	All bool
}

// CheckEdit validates the request's fields.
func (w *Workspace) CheckEdit(e Edit) error {
	if _, err := w.Check(Write{Path: e.Path}); err != nil {
		return err
	}
	switch e.Old {
	case "":
		return problem.Invalid("oldString", "give the text to replace, or write the whole file with WriteFile", "is empty")
	case e.New:
		return problem.Invalid("newString", "give another text", "is the same as oldString")
	}
	return nil
}

// Edit replaces the text and says how many times. The caller holds the lane.
func (w *Workspace) Edit(ctx context.Context, e Edit) (int, error) {
	if err := w.CheckEdit(e); err != nil {
		return 0, err
	}
	p, err := CleanPath("path", e.Path)
	if err != nil {
		return 0, err
	}
	var read unix.Stat_t
	content, err := w.readToEdit(p, &read)
	if err != nil {
		return 0, err
	}
	content, count, err := e.apply(content)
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

func (e Edit) apply(content []byte) ([]byte, int, error) {
	old := []byte(e.Old)
	first, count := bytes.Index(content, old), bytes.Count(content, old)
	if first < 0 {
		err := problem.Missing("oldString", "is not in the file: 0 matches")
		err.Remedy = "read the file again and copy the text exactly, with its spaces and line ends"
		return nil, 0, err
	}
	// Occurrences that overlap are several too: which is meant is not clear.
	if !e.All && bytes.LastIndex(content, old) != first {
		err := problem.New(connect.CodeFailedPrecondition, problem.NotUnique, "add lines around it, or set replaceAll",
			"is in the file %d times", max(count, 2))
		err.Field = "oldString"
		return nil, 0, err
	}
	if size := int64(len(content)) + int64(count)*int64(len(e.New)-len(e.Old)); size > MaxEdited {
		return nil, 0, problem.Limit("newString", fmt.Sprintf("%d bytes a file after the edit", MaxEdited), "change the file by a command")
	}
	return bytes.ReplaceAll(content, old, []byte(e.New)), count, nil
}

// readToEdit reads a regular file beneath the workspace. Its last component is
// not followed, as no write does.
func (w *Workspace) readToEdit(p string, is *unix.Stat_t) ([]byte, error) {
	root, err := os.OpenRoot(w.Tree())
	if err != nil {
		return nil, fmt.Errorf("open workspace: %w", err)
	}
	defer func() { _ = root.Close() }()
	parent, err := root.OpenFile(path.Dir(p), os.O_RDONLY|unix.O_DIRECTORY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, pathError(err)
	}
	defer func() { _ = parent.Close() }()
	if err := w.checkResolved(root, parent, path.Base(p)); err != nil {
		return nil, err
	}
	if err := unix.Fstatat(int(parent.Fd()), path.Base(p), is, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return nil, pathError(err)
	}
	switch {
	case is.Mode&unix.S_IFMT != unix.S_IFREG:
		e := problem.New(connect.CodeFailedPrecondition, problem.NotAFile, "edit a regular file, or the link's target", "%s is not a regular file", Display(path.Base(p)))
		e.Field = "path"
		return nil, e
	case is.Size > MaxEdited:
		return nil, problem.Limit("path", fmt.Sprintf("%d bytes a file", MaxEdited), "change the file by a command, for example sed")
	}
	file, err := openSame(int(parent.Fd()), path.Base(p), unix.O_RDONLY, is)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	return io.ReadAll(io.LimitReader(file, MaxEdited))
}
