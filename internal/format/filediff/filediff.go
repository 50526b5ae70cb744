// Package filediff says briefly how a file differs from its original.
package filediff

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

const (
	// maxPairs limits the differing lines that are shown from each side.
	maxPairs = 3
	// maxLine is the longest line that is read as text.
	maxLine = 1 << 20
	// shownBytes limits a line, of which up to leadBytes precede the first difference.
	shownBytes, leadBytes = 160, 40
)

// Difference describes two files that are not equal.
type Difference struct {
	Summary string
	// Lines are the first lines that differ at the same position, such as "-12: a" and "+12: b".
	Lines []string
}

// Describe compares the original with another file of that name.
func Describe(name string, original, other *io.SectionReader) (Difference, error) {
	if other.Size() == 0 {
		return Difference{Summary: fmt.Sprintf("is empty; the original has %d bytes", original.Size())}, nil
	}
	if strings.HasSuffix(strings.ToLower(name), ".ipynb") {
		if d, ok, err := describeNotebooks(original, other); ok || err != nil {
			return d, err
		}
	}
	d, err := describeText(fromStart(original), fromStart(other))
	if errors.Is(err, errNotText) {
		return describeBytes(original, other)
	}
	return d, err
}

func fromStart(f *io.SectionReader) io.Reader { return io.NewSectionReader(f, 0, f.Size()) }

var errNotText = errors.New("not text")

func describeText(original, other io.Reader) (d Difference, _ error) {
	a, b := bufio.NewReaderSize(original, maxLine), bufio.NewReaderSize(other, maxLine)
	for number, pairs := 1, 0; pairs < maxPairs; number++ {
		x, errX := readLine(a)
		y, errY := readLine(b)
		if err := errors.Join(errX, errY); err != nil {
			return d, err
		}
		if len(x) == 0 && len(y) == 0 {
			break
		}
		if bytes.Equal(x, y) {
			continue
		}
		pairs++
		if pairs == 1 {
			d.Summary = fmt.Sprintf("first differs in line %d", number)
			if len(x) > 0 && len(y) > 0 && bytes.Equal(trimEnding(x), trimEnding(y)) {
				d.Summary += ", in its line ending"
			}
		}
		from := max(0, commonPrefix(x, y)-leadBytes)
		d.Lines = appendLine(d.Lines, '-', number, x, from)
		d.Lines = appendLine(d.Lines, '+', number, y, from)
	}
	return d, nil
}

// readLine returns a line with its ending, or nothing at the end of the text.
func readLine(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadSlice('\n')
	switch {
	case errors.Is(err, bufio.ErrBufferFull):
		return nil, errNotText
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case bytes.IndexByte(line, 0) >= 0 || !utf8.Valid(line):
		return nil, errNotText
	}
	return line, nil
}

func trimEnding(line []byte) []byte { return bytes.TrimRight(line, "\r\n") }

func appendLine(lines []string, sign rune, number int, line []byte, from int) []string {
	if len(line) == 0 {
		return lines
	}
	line = trimEnding(line)
	from = min(from, len(line))
	to := min(from+shownBytes, len(line))
	text := strings.ToValidUTF8(string(line[from:to]), "")
	if from > 0 {
		text = "..." + text
	}
	if to < len(line) {
		text += "..."
	}
	return append(lines, fmt.Sprintf("%c%d: %s", sign, number, text))
}

func commonPrefix(a, b []byte) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

func describeBytes(original, other *io.SectionReader) (Difference, error) {
	const block = 64 << 10
	a, b := make([]byte, block), make([]byte, block)
	for at := int64(0); ; at += block {
		n, errA := original.ReadAt(a, at)
		m, errB := other.ReadAt(b, at)
		for _, err := range []error{errA, errB} {
			if err != nil && !errors.Is(err, io.EOF) {
				return Difference{}, err
			}
		}
		if n == block && bytes.Equal(a, b[:m]) {
			continue
		}
		first := at + int64(commonPrefix(a[:n], b[:m])) + 1
		return Difference{Summary: fmt.Sprintf("first differs at byte %d; it has %d bytes, and the original %d", first, other.Size(), original.Size())}, nil
	}
}
