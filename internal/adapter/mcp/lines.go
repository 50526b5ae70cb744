package mcp

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
)

// maxFrame bounds a message: write_file's 8 MiB, every byte escaped.
const maxFrame = 6*(8<<20) + 1<<20

// lines are the messages that a client sends, one a line. A line that is none is
// answered with an error and left out: the library would end the session, and with
// it everything that the client waits for.
type lines struct {
	io.Closer
	in   *bufio.Reader
	out  io.Writer
	most int // bytes of a line
	line []byte
	rest []byte // of line, not read yet
}

// newLines reads from in and answers on out, which takes a whole line at a time.
func newLines(in io.ReadCloser, out io.Writer) *lines {
	return &lines{Closer: in, in: bufio.NewReaderSize(in, 64<<10), out: out, most: maxFrame}
}

// Read implements io.Reader.
func (l *lines) Read(p []byte) (int, error) {
	for len(l.rest) == 0 {
		long, err := l.next()
		if err != nil && len(l.line) == 0 {
			return 0, err
		}
		if len(bytes.TrimSpace(l.line)) == 0 {
			continue
		}
		if wrong := l.check(long); wrong != nil {
			if err := l.refuse(wrong); err != nil {
				return 0, err
			}
			continue
		}
		// The library wants nothing between a message and the end of its line.
		l.rest = append(bytes.TrimSpace(l.line), '\n')
	}
	n := copy(p, l.rest)
	l.rest = l.rest[n:]
	return n, nil
}

// next reads a line, of one that is too long only the beginning. At the end of the
// input there may be a last line without an end.
func (l *lines) next() (long bool, err error) {
	if cap(l.line) > 1<<20 {
		l.line = nil
	}
	l.line = l.line[:0]
	for {
		part, err := l.in.ReadSlice('\n')
		if len(l.line)+len(part) > l.most {
			long = true
		} else if !long {
			l.line = append(l.line, part...)
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return long, err
		}
	}
}

// check says why the line is no message; nil: it is one.
func (l *lines) check(long bool) *jsonrpc.Error {
	wrong := func(code int64, format string, args ...any) *jsonrpc.Error {
		return &jsonrpc.Error{Code: code, Message: fmt.Sprintf(format, args...)}
	}
	if long {
		return wrong(jsonrpc.CodeInvalidRequest, "the message has more than %d bytes, which is the limit", l.most)
	}
	if bytes.HasPrefix(bytes.TrimSpace(l.line), []byte("[")) {
		return wrong(jsonrpc.CodeInvalidRequest, "send one message per line: batches are not supported")
	}
	if !json.Valid(l.line) { // a decoder would stop after the first value
		return wrong(jsonrpc.CodeParseError, "the line is not JSON: send one message per line, without line breaks in it")
	}
	if _, err := jsonrpc.DecodeMessage(l.line); err != nil {
		return wrong(jsonrpc.CodeInvalidRequest, "the line is not a JSON-RPC 2.0 message: %v", err)
	}
	return nil
}

// refuse answers a line whose id, if it has one, cannot be known.
func (l *lines) refuse(wrong *jsonrpc.Error) error {
	b, err := json.Marshal(struct {
		Version string         `json:"jsonrpc"`
		ID      any            `json:"id"`
		Error   *jsonrpc.Error `json:"error"`
	}{"2.0", nil, wrong})
	if err != nil {
		return err
	}
	_, err = l.out.Write(append(b, '\n'))
	return err
}

// whole lets one write at a time through.
type whole struct {
	mu sync.Mutex
	io.WriteCloser
}

// Write implements io.Writer.
func (w *whole) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.WriteCloser.Write(p)
}
