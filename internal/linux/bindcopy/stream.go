package bindcopy

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

const maxLine = 64 << 10

// ErrShrank ends the content of a file that became shorter while it was sent. The stream continues.
var ErrShrank = errors.New("it shrank while it was read")

// line has an entry's names as bytes, because a JSON string allows only UTF-8.
type line struct {
	Entry
	Path, Target, WasTarget []byte `json:",omitempty"`
}

// Visitor takes an entry, and the content of a regular file. That is nil in a listing.
type Visitor func(e Entry, content io.Reader) error

// Writer returns a Visitor that writes a stream.
func Writer(w io.Writer) Visitor {
	lines := json.NewEncoder(w)
	return func(e Entry, content io.Reader) error {
		if err := lines.Encode(line{e, []byte(e.Name), []byte(e.Link), []byte(e.Was.Link)}); err != nil || content == nil {
			return err
		}
		complete := byte(1)
		n, err := io.CopyN(w, content, e.Size)
		if errors.Is(err, io.EOF) {
			complete = 0
			_, err = io.CopyN(w, zeros{}, e.Size-n)
		}
		if err != nil {
			return err
		}
		_, err = w.Write([]byte{complete})
		return err
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// ReadListing reads an untrusted stream without content.
func ReadListing(r io.Reader, visit func(Entry) error) error {
	for in := bufio.NewReaderSize(r, maxLine); ; {
		text, err := in.ReadSlice('\n')
		if err == io.EOF && len(text) == 0 { //nolint:errorlint // a wrapped one is a broken connection
			return nil
		}
		if err != nil {
			return unexpected(err)
		}
		e, err := parse(text)
		if err != nil {
			return err
		}
		if err := visit(e); err != nil {
			return err
		}
	}
}

func parse(text []byte) (Entry, error) {
	var l line
	if err := json.Unmarshal(text, &l); err != nil {
		return Entry{}, err
	}
	l.Name, l.Link, l.Was.Link = string(l.Path), string(l.Target), string(l.WasTarget)
	l.Mode = l.Portable().Mode
	switch {
	case !ValidName(l.Name):
		return Entry{}, fmt.Errorf("invalid name %.200q", l.Name)
	case l.Size < 0 || l.Type > Other || l.TakeFrom != nil && l.Owner == nil:
		return Entry{}, fmt.Errorf("invalid entry for %.200q", l.Name)
	}
	return l.Entry, nil
}

// Read reads an untrusted stream with content.
func Read(r io.Reader, visit Visitor) error {
	in := bufio.NewReaderSize(r, maxLine) // ReadListing uses it as it is
	return ReadListing(in, func(e Entry) error {
		if e.Type != File {
			return visit(e, nil)
		}
		c := &content{in: in, left: e.Size}
		if err := visit(e, c); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, c); !errors.Is(err, ErrShrank) {
			return err
		}
		return nil
	})
}

// content returns io.EOF only after a complete file.
type content struct {
	in   *bufio.Reader
	left int64
	end  error
}

func (c *content) Read(p []byte) (int, error) {
	if c.end != nil {
		return 0, c.end
	}
	if c.left > 0 {
		n, err := c.in.Read(p[:min(int64(len(p)), c.left)])
		c.left, c.end = c.left-int64(n), unexpected(err)
		return n, c.end
	}
	switch complete, err := c.in.ReadByte(); {
	case err != nil:
		c.end = unexpected(err)
	case complete == 1:
		c.end = io.EOF
	default:
		c.end = ErrShrank
	}
	return 0, c.end
}

func unexpected(err error) error {
	if err == io.EOF { //nolint:errorlint // a wrapped one has its own cause
		return io.ErrUnexpectedEOF
	}
	return err
}
