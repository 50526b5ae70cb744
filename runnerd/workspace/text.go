package workspace

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"unicode/utf8"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/textform"
)

// Limits of one page of text.
const (
	MaxPageLines = 2000
	MaxPageBytes = 40 << 10
)

const (
	sniffBytes = 8 << 10
	// largestPage limits ReadFileRequest.max_bytes.
	largestPage = 1 << 20
)

// ReadText gives one page of a text file as ReadPage does.
func (v *View) ReadText(ctx context.Context, path string, offset uint64, limit int) (*skerryv1.ReadFileResponse, error) {
	return v.Read(ctx, &skerryv1.ReadFileRequest{Path: path, Offset: offset, Limit: uint32(limit)})
}

// ReadPage gives one page of a text file: lines from offset (1-based), at most
// limit lines and MaxPageBytes. A line longer than the page is cut and what was
// left out counted. A binary file gives its media type alone.
func ReadPage(ctx context.Context, file *cas.File, offset uint64, limit int) (*skerryv1.ReadFileResponse, error) {
	return readPage(ctx, file, &skerryv1.ReadFileRequest{Offset: offset, Limit: uint32(limit)})
}

var endingNames = map[string]string{"\r\n": "crlf", "\r": "cr"}

func readPage(ctx context.Context, file Content, req *skerryv1.ReadFileRequest) (*skerryv1.ReadFileResponse, error) {
	if req.MaxBytes > largestPage {
		return nil, problem.Limit("maxBytes", "1 MiB", "ask for less, or download the file")
	}
	named, err := textform.Lookup(req.Encoding)
	if err != nil {
		return nil, err
	}
	_, growing := file.(liveFile)
	d := textform.Decoder{Named: named, Growing: growing}
	out := &skerryv1.ReadFileResponse{Offset: max(req.Offset, 1)}
	if err := page(ctx, d.Reader(file), out, int(req.Limit), cmp.Or(int(req.MaxBytes), MaxPageBytes)); err != nil {
		return nil, err
	}
	if out.Binary = d.Binary; !d.Binary {
		out.Encoding, out.EncodingGuessed, out.LineEnding = cmp.Or(d.Name, textform.UTF8), d.Rival != "", endingNames[d.Ending]
	}
	out.MediaType, err = mediaTypeOf(file, d.Form)
	return out, err
}

// Sniff tells a file's media type by its first bytes, and whether it is text.
func Sniff(file *cas.File) (mediaType string, text bool, err error) {
	d := textform.Decoder{Growing: true}
	if err := d.Learn(io.NewSectionReader(file, 0, sniffBytes)); err != nil {
		return "", false, err
	}
	mediaType, err = mediaTypeOf(file, d.Form)
	return mediaType, !d.Binary, err
}

func mediaTypeOf(file io.ReaderAt, form textform.Form) (string, error) {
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
	return kind + "; charset=" + cmp.Or(form.Name, textform.UTF8), err
}

// page fills text, lines and what follows. Lines are counted from the start of
// the file, since a committed file has no line index.
func page(ctx context.Context, file io.Reader, out *skerryv1.ReadFileResponse, limit, size int) error {
	in := bufio.NewReaderSize(contextReader{ctx, file}, 64<<10)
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
	out.Text = strings.ToValidUTF8(textform.LF(text.String()), "\uFFFD")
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
			keep := cutRune(part, room)
			text.Write(part[:keep])
			omitted += uint64(len(part) - keep)
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return result, omitted, err
		}
	}
}

// cutRune gives the largest length up to most at which p does not split a character.
func cutRune(p []byte, most int) int {
	if len(p) <= most {
		return len(p)
	}
	n := max(most, 0)
	for n > 0 && most-n < utf8.UTFMax && !utf8.RuneStart(p[n]) {
		n--
	}
	return n
}
