package workspace

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/filetools/textform"
	"skerry.internal/proto/problem"
)

// EncodeText returns the bytes that a write of text must store. Appended text takes
// the form of the file. The caller holds the workspace's lease.
func (w *writer) EncodeText(ctx context.Context, req Write, text, encoding string) ([]byte, error) {
	named, err := textform.Lookup(encoding)
	if err != nil {
		return nil, err
	}
	form := textform.Form{Encoding: named}
	if req.IfExists == IfExistsAppend {
		if form, err = w.appendedForm(ctx, req, named); err != nil {
			return nil, err
		}
	}
	return form.Bytes(text)
}

// appendedForm has a byte order mark only if the file is missing or empty.
func (w *writer) appendedForm(ctx context.Context, req Write, named textform.Encoding) (textform.Form, error) {
	fresh := textform.Form{Encoding: named}
	p, err := w.Check(req)
	if err != nil {
		return fresh, err
	}
	var st unix.Stat_t
	file, err := w.openToEdit(p, &st)
	if e := new(problem.Error); errors.As(err, &e) && (e.Reason == problem.NotFound || e.Reason == problem.NotAFile) {
		return fresh, nil // Install creates or refuses it
	} else if err != nil {
		return fresh, err
	}
	defer func() { _ = file.Close() }()
	if st.Size == 0 {
		return fresh, nil
	}
	return textform.Appended(contextReader{ctx, file}, named)
}
