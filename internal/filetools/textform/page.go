package textform

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"net/http"
	"strings"
	"unicode/utf8"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// PageBytes is the default size of a page.
	PageBytes = 40 << 10
	// largestPage limits ReadFileRequest.max_bytes.
	largestPage = 1 << 20
)

var endingNames = map[string]string{"\r\n": "crlf", "\r": "cr"}

// Page returns the lines of a file that req selects. Its limit must be set. head has at least
// the first 512 bytes of the file, and growing means that it may end inside a character.
func Page(file io.Reader, head io.ReaderAt, growing bool, req *skerryv1.ReadFileRequest) (*skerryv1.ReadFileResponse, error) {
	if req.MaxBytes > largestPage {
		return nil, problem.Limit("maxBytes", "1 MiB", "ask for less, or download the file")
	}
	named, err := Lookup(req.Encoding)
	if err != nil {
		return nil, err
	}
	d := Decoder{Named: named, Growing: growing}
	out := &skerryv1.ReadFileResponse{Offset: max(req.Offset, 1)}
	if err := page(d.Reader(file), out, int(req.Limit), cmp.Or(int(req.MaxBytes), PageBytes)); err != nil {
		return nil, err
	}
	if out.Binary = d.Binary; !d.Binary {
		out.Encoding, out.EncodingGuessed, out.LineEnding = cmp.Or(d.Name, UTF8), d.Rival != "", endingNames[d.Ending]
	}
	out.MediaType, err = MediaType(head, d.Form)
	return out, err
}

// MediaType detects the media type of a file whose form is known.
func MediaType(file io.ReaderAt, form Form) (string, error) {
	head, err := io.ReadAll(io.NewSectionReader(file, 0, 512))
	kind, _, _ := strings.Cut(http.DetectContentType(head), ";")
	switch text := strings.HasPrefix(kind, "text/"); {
	case form.Binary && text:
		return "application/octet-stream", err
	case form.Binary:
		return kind, err
	case !text:
		kind = "text/plain"
	}
	return kind + "; charset=" + cmp.Or(form.Name, UTF8), err
}

// page fills text, lines and what follows. Lines are counted from the start of
// the file, since a committed file has no line index.
func page(file io.Reader, out *skerryv1.ReadFileResponse, limit, size int) error {
	in := bufio.NewReaderSize(file, 64<<10)
	var text bytes.Buffer
	line := uint64(1)
	for {
		wanted := line >= out.Offset
		if wanted && (out.Lines == uint32(limit) || text.Len() >= size) {
			if _, err := in.Peek(1); err == nil {
				out.NextOffset = line
			}
			break
		}
		got, omitted, err := readLine(in, &text, size, wanted)
		if wanted && got == tooFull {
			out.NextOffset = line
			break
		}
		if wanted && got == full {
			out.Lines++
			out.OmittedBytes += omitted
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		line++
	}
	out.Text = strings.ToValidUTF8(LF(text.String()), "\uFFFD")
	return nil
}

type lineResult int

const (
	none    lineResult = iota // the end, without a line
	full                      // a line, perhaps cut
	tooFull                   // the line does not fit behind the ones before
)

// readLine reads one line and, when wanted, adds it to text as far as it fits.
// Only a line that starts a page is cut; another one that does not fit is left
// for the next page.
func readLine(in *bufio.Reader, text *bytes.Buffer, size int, wanted bool) (lineResult, uint64, error) {
	start, result := text.Len(), none
	var omitted uint64
	for {
		part, err := in.ReadSlice('\n')
		if len(part) > 0 {
			result = full
		}
		if wanted {
			room := size - text.Len()
			if len(part) > room && start > 0 {
				text.Truncate(start)
				return tooFull, 0, nil
			}
			keep := CutRune(part, room)
			text.Write(part[:keep])
			omitted += uint64(len(part) - keep)
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return result, omitted, err
		}
	}
}

// CutRune gives the largest length up to most at which p does not split a character.
func CutRune(p []byte, most int) int {
	if len(p) <= most {
		return len(p)
	}
	n := max(most, 0)
	for n > 0 && most-n < utf8.UTFMax && !utf8.RuneStart(p[n]) {
		n--
	}
	return n
}
