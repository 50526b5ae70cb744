package workspace

import (
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/textform"
)

// MaxEdited is the size in bytes of the largest file that Edit reads and writes.
const MaxEdited = 8 << 20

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
	switch e.Old {
	case "":
		return problem.Invalid("oldString", "give the text to replace, or write the whole file with WriteFile", "is empty")
	case e.New:
		return problem.Invalid("newString", "give another text", "is the same as oldString")
	}
	return nil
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
	named, err := textform.Lookup(e.Encoding)
	if err != nil {
		return nil, 0, err
	}
	text, form, err := textform.Editable(content, named)
	if err != nil {
		return nil, 0, err
	}
	if err := form.Check(e.New); err != nil {
		return nil, 0, err
	}
	if strings.HasPrefix(e.Old, "\ufeff") && form.BOM != "" { // the edit covers the mark
		text, form.BOM = "\ufeff"+text, ""
	}
	text, count, err := e.replace(text, form)
	if err != nil {
		return nil, 0, err
	}
	text, err = form.Encode("newString", text)
	return []byte(form.BOM + text), count, err
}

// replace ignores the kind of line ending, unless Old spells out a CR that the text has.
func (e Edit) replace(text string, form textform.Form) (string, int, error) {
	exact := form.Binary || strings.Contains(e.Old, "\r") && strings.Contains(text, e.Old)
	clean := text
	if !exact {
		if strings.Contains(e.Old, "\r\n") {
			e.Old, e.New = textform.LF(e.Old), textform.LF(e.New)
		}
		if clean, e.New = textform.LF(text), form.Lines(e.New); form.Ending == "\r" {
			clean = strings.ReplaceAll(clean, "\r", "\n")
		}
	}
	count, err := e.count(clean)
	if err != nil {
		return "", 0, err
	}
	if exact {
		return strings.ReplaceAll(text, e.Old, e.New), count, nil
	}
	var out strings.Builder
	for range count {
		at := strings.Index(clean, e.Old)
		start := rawLength(text, at)
		out.WriteString(text[:start])
		out.WriteString(e.New)
		text, clean = text[start+rawLength(text[start:], len(e.Old)):], clean[at+len(e.Old):]
	}
	return out.String() + text, count, nil
}

// rawLength returns the length of the prefix of text that has n bytes if CRLF counts as one.
func rawLength(text string, n int) int {
	for i := 0; i < n; i++ {
		if strings.HasPrefix(text[i:], "\r\n") {
			n++
		}
	}
	return n
}

// count returns the number of replacements, or why the edit is refused.
func (e Edit) count(content string) (int, error) {
	first, count := strings.Index(content, e.Old), strings.Count(content, e.Old)
	if first < 0 {
		err := problem.Missing("oldString", "is not in the file: 0 matches")
		err.Remedy = "read the file again and copy the text exactly, with its spaces"
		return 0, err
	}
	// Occurrences that overlap are several too: which is meant is not clear.
	if !e.All && strings.LastIndex(content, e.Old) != first {
		err := problem.New(connect.CodeFailedPrecondition, problem.NotUnique, "add lines around it, or set replaceAll",
			"is in the file %d times", max(count, 2))
		err.Field = "oldString"
		return 0, err
	}
	if size := int64(len(content)) + int64(count)*int64(len(e.New)-len(e.Old)); size > MaxEdited {
		return 0, problem.Limit("newString", fmt.Sprintf("%d bytes a file after the edit", MaxEdited), "change the file by a command")
	}
	return count, nil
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
