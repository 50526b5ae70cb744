package textform

import (
	"fmt"
	"io"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

// MaxEdited is the size in bytes of the largest file before and after an edit.
const MaxEdited = 8 << 20

// Edit replaces exact text, and keeps a file's encoding and line endings.
type Edit struct {
	Old, New string
	// All replaces every occurrence. Otherwise there must be exactly one.
	All bool
	// Encoding of the file. Empty detects it.
	Encoding string
}

// Check refuses an edit that cannot change anything.
func (e Edit) Check() error {
	switch e.Old {
	case "":
		return problem.Invalid("oldString", "give the text to replace, or write the whole file with WriteFile", "is empty")
	case e.New:
		return problem.Invalid("newString", "give another text", "is the same as oldString")
	}
	return nil
}

// Apply returns the edited content and the number of replacements.
func (e Edit) Apply(content []byte) ([]byte, int, error) {
	named, err := Lookup(e.Encoding)
	if err != nil {
		return nil, 0, err
	}
	text, form, err := Editable(content, named)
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
func (e Edit) replace(text string, form Form) (string, int, error) {
	exact := form.Binary || strings.Contains(e.Old, "\r") && strings.Contains(text, e.Old)
	clean := text
	if !exact {
		if strings.Contains(e.Old, "\r\n") {
			e.Old, e.New = LF(e.Old), LF(e.New)
		}
		if clean, e.New = LF(text), form.Lines(e.New); form.Ending == "\r" {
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

// Appended returns the form that text appended to a file must take.
func Appended(file io.Reader, named Encoding) (Form, error) {
	d := Decoder{Named: named}
	err := d.Learn(file)
	if d.BOM = ""; d.Binary {
		d.Encoding = named
	}
	return d.Form, err
}

// Bytes returns what a write of text stores.
func (f Form) Bytes(text string) ([]byte, error) {
	if err := f.Check(text); err != nil {
		return nil, err
	}
	text, err := f.Encode("content", f.Lines(text))
	return []byte(f.BOM + text), err
}
