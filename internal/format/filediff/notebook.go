package filediff

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"skerry.internal/internal/format/decodelimit"
)

// maxNotebook is the largest notebook that is decoded.
const maxNotebook = 16 << 20

// describeNotebooks compares two Jupyter notebooks without their execution times. It reports
// false if they are better compared as text.
func describeNotebooks(original, other *io.SectionReader) (_ Difference, ok bool, _ error) {
	a, timedA, errA := withoutTimes(original)
	b, timedB, errB := withoutTimes(other)
	if err := errors.Join(errA, errB); err != nil || a == nil || b == nil || !timedA && !timedB {
		return Difference{}, false, err
	}
	if bytes.Equal(a, b) {
		return Difference{Summary: "the notebooks differ only in execution times"}, true, nil
	}
	d, err := describeText(bytes.NewReader(a), bytes.NewReader(b))
	d.Summary = "without its execution times, it " + d.Summary
	return d, err == nil, nil
}

// withoutTimes formats a notebook without the times that nbclient, JupyterLab, the ExecuteTime
// extension and papermill record, and reports whether it had any. It returns nil for another file.
func withoutTimes(f *io.SectionReader) (text []byte, timed bool, _ error) {
	if f.Size() > maxNotebook {
		return nil, false, nil
	}
	data, err := io.ReadAll(fromStart(f))
	if err != nil || decodelimit.Default.JSON(data) != nil {
		return nil, false, err
	}
	var notebook map[string]any
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if !json.Valid(data) || decoder.Decode(&notebook) != nil {
		return nil, false, nil //nolint:nilerr // it is no notebook
	}
	remove := func(object any, keys ...string) {
		fields, _ := object.(map[string]any)
		for _, key := range keys {
			timed = timed || fields[key] != nil
			delete(fields, key)
		}
	}
	cells, _ := notebook["cells"].([]any)
	for _, part := range append(cells, notebook) {
		fields, _ := part.(map[string]any)
		metadata, _ := fields["metadata"].(map[string]any)
		remove(metadata, "execution", "ExecuteTime")
		remove(metadata["papermill"], "start_time", "end_time", "duration")
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", " ")
	err = encoder.Encode(notebook)
	return out.Bytes(), timed, err
}
