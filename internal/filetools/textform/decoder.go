package textform

import (
	"bytes"
	"errors"
	"io"
	"strings"

	"golang.org/x/text/transform"

	"skerry.internal/proto/problem"
)

const sampleBytes = 8 << 10

// Decoder converts a file to UTF-8 piece by piece. It detects the encoding at the
// first non-ASCII byte, wherever that is. Until then, Name is empty.
type Decoder struct {
	Form
	// Named is the caller's choice. A byte order mark overrides it.
	Named Encoding
	// PreferUTF8 restricts Named to files that are not UTF-8.
	PreferUTF8 bool
	// Growing is set for a file that may end inside a character.
	Growing bool

	started, sawLine bool
	pending          []byte
	stream           transform.Transformer
}

// Next decodes a piece, of which the first must have 8 KiB or the whole file. It
// replaces CR line endings with LF but keeps CRLF. The result may alias p.
func (d *Decoder) Next(p []byte, last bool) []byte {
	if !d.started {
		p = d.start(p)
	}
	if d.Binary {
		return nil
	}
	if len(d.pending) > 0 {
		p, d.pending = append(d.pending, p...), nil
	}
	if d.Name == "" {
		p = d.detect(p, last)
	}
	if d.codec != nil {
		p = d.convert(p, last)
	}
	if !d.sawLine {
		end := bytes.IndexByte(p, '\n')
		d.Ending = endingOf(p[:min(len(p), end+1+sampleBytes)])
		d.sawLine = end >= 0 || d.Ending != ""
	}
	if d.Ending == "\r" {
		return []byte(strings.ReplaceAll(LF(string(p)), "\r", "\n"))
	}
	return p
}

func (d *Decoder) start(p []byte) []byte {
	d.started = true
	for _, e := range marked {
		if rest, ok := bytes.CutPrefix(p, []byte(e.BOM)); ok {
			d.Encoding = e
			d.Binary = e.codec != nil && !d.wideText(rest[:min(len(rest), sampleBytes)])
			return rest
		}
	}
	d.Named.BOM = ""
	d.Binary = looksBinary(p[:min(len(p), sampleBytes)])
	if d.Named.wide() && d.Binary || d.Named.codec != nil && !d.Binary && !d.PreferUTF8 {
		d.Encoding, d.Binary = d.Named, false
	}
	return p
}

// wideText rejects binary data that happens to start with a byte order mark.
func (d *Decoder) wideText(head []byte) bool {
	text, err := d.codec.NewDecoder().Bytes(head)
	return err == nil && !looksBinary(text) && (d.Growing || len(head)%2 == 0)
}

// detect holds back the current line until it has a full sample.
func (d *Decoder) detect(p []byte, last bool) []byte {
	at := asciiPrefix(p)
	if at == len(p) {
		return p
	}
	sample := p[at:min(len(p), at+sampleBytes)]
	if len(sample) < sampleBytes && !last {
		at = bytes.LastIndexByte(p[:at], '\n') + 1
		d.pending = bytes.Clone(p[at:])
		return p[:at]
	}
	switch {
	case alsoGBK(sample):
		if d.Encoding = d.Named; d.Name == "" {
			d.Name, d.Rival = UTF8, "gb18030"
		}
	case mostlyUTF8(sample, d.Growing || len(sample) == sampleBytes):
		d.Name = UTF8
	case d.Named.Name != "":
		d.Encoding, d.notUTF8 = d.Named, d.Named.Name == UTF8
	default:
		if end := bytes.LastIndexByte(sample, '\n'); len(sample) == sampleBytes && end > 0 {
			sample = sample[:end]
		}
		d.Encoding, d.Rival = guess(sample)
		d.maybeGBK = d.Name == "gb18030"
	}
	return p
}

func (d *Decoder) convert(p []byte, last bool) []byte {
	if d.stream == nil {
		d.stream = d.codec.NewDecoder()
	}
	out := make([]byte, 3*len(p)+4) // no byte decodes to more than three
	n, used, _ := d.stream.Transform(out, p, last)
	d.pending = bytes.Clone(p[used:]) // an incomplete character
	return out[:n]
}

// Reader returns the decoded content of in, which is empty for a binary file.
func (d *Decoder) Reader(in io.Reader) io.Reader {
	return &reader{d: d, in: in, raw: make([]byte, 64<<10)}
}

// Learn reads in until its form is known.
func (d *Decoder) Learn(in io.Reader) error {
	for r := d.Reader(in); d.Name == "" || !d.sawLine; {
		if _, err := io.CopyN(io.Discard, r, 1<<20); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
	}
	return nil
}

type reader struct {
	d         *Decoder
	in        io.Reader
	raw, text []byte
	ended     bool
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	for len(r.text) == 0 {
		if r.ended || r.d.Binary {
			return 0, io.EOF
		}
		n, err := io.ReadFull(r.in, r.raw)
		if r.ended = err == io.EOF || err == io.ErrUnexpectedEOF; err != nil && !r.ended { //nolint:errorlint // a wrapped EOF is a failure of the source
			return 0, err
		}
		r.text = r.d.Next(r.raw[:n], r.ended)
	}
	n := copy(p, r.text)
	r.text = r.text[n:]
	return n, nil
}

// Editable decodes a whole file and keeps its line endings. It fails unless
// encoding the text again restores every byte. Binary content is returned as it is.
func Editable(content []byte, named Encoding) (string, Form, error) {
	d := Decoder{Named: named}
	if err := d.Learn(bytes.NewReader(content)); err != nil || d.Binary {
		return string(content), Form{Binary: true, notUTF8: named.Name != UTF8 && !mostlyUTF8(content, false)}, err
	}
	raw := string(content[len(d.BOM):])
	if d.codec == nil {
		return raw, d.Form, nil
	}
	text, _ := d.codec.NewDecoder().String(raw) // checked by the comparison
	if again, err := d.Encode("", text); err != nil || again != raw {
		return "", d.Form, problem.Invalid("encoding", "name the file's own encoding, or utf-8 to replace ASCII text byte for byte", "the file has bytes that an edit as %s would not preserve", d.Name)
	}
	return text, d.Form, nil
}
