// Package termtext turns output that was written for a terminal into plain text.
package termtext

import (
	"bytes"
	"strconv"
	"unicode/utf8"
)

// Lines beyond these limits are final and cannot be redrawn.
const (
	maxRows     = 64
	maxRowBytes = 64 << 10
)

type row struct {
	text []byte
	end  string // "\n", "\r\n", or empty for the last row
}

// Screen removes escape sequences and keeps the last version of each redrawn line.
// Other text, including CRLF, is unchanged, and so is binary data with NUL bytes.
// The zero value is ready to use.
type Screen struct {
	rows    []row
	at      int    // the cursor's row
	redraw  bool   // the next text replaces the row
	afterCR bool   // a line feed would complete a CRLF
	partial []byte // an incomplete escape sequence
	binary  bool
	out     []byte
}

// Add consumes output and returns the text that became final. It is valid until the next call.
func (s *Screen) Add(b []byte) []byte {
	if s.binary = s.binary || bytes.IndexByte(b, 0) >= 0; s.binary {
		s.out = append(s.Flush(), b...)
		return s.out
	}
	s.out = s.out[:0]
	if len(s.partial) > 0 {
		b, s.partial = append(s.partial, b...), nil
	}
	if len(s.rows) == 0 {
		s.rows = []row{{}}
	}
	for b = s.skipPlain(b); len(b) > 0; {
		b = b[s.step(b):]
	}
	return s.out
}

// Pending returns the text that later output may still redraw.
func (s *Screen) Pending() (text []byte) {
	for _, r := range s.rows {
		text = append(append(text, r.text...), r.end...)
	}
	return text
}

// Flush returns the remaining text and empties the screen.
func (s *Screen) Flush() []byte {
	s.out = s.out[:0]
	s.emit(len(s.rows))
	*s = Screen{out: append(s.out, s.partial...), binary: s.binary}
	return s.out
}

// skipPlain is the fast path. If b has no control characters, it emits the lines
// that would scroll off the screen. It returns the rest.
func (s *Screen) skipPlain(b []byte) []byte {
	if s.redraw || s.at < len(s.rows)-1 || bytes.IndexByte(b, '\r') >= 0 || bytes.IndexByte(b, esc) >= 0 || bytes.IndexByte(b, '\b') >= 0 {
		return b
	}
	end := len(b)
	for range maxRows {
		if end = bytes.LastIndexByte(b[:end], '\n'); end < 0 {
			return b
		}
	}
	s.emit(len(s.rows))
	s.out, s.rows, s.at = append(s.out, b[:end+1]...), []row{{}}, 0
	return b[end+1:]
}

// step consumes one control character, escape sequence or run of text, and returns its length.
func (s *Screen) step(b []byte) int {
	switch b[0] {
	case '\n':
		s.lineFeed()
	case '\r':
		s.redraw, s.afterCR = true, true
	case '\b':
		if r := &s.rows[s.at]; !s.redraw {
			_, size := utf8.DecodeLastRune(r.text)
			r.text = r.text[:len(r.text)-size]
		}
	case esc:
		return s.escape(b)
	default:
		n := bytes.IndexAny(b, "\n\r\b\x1b")
		if n < 0 {
			n = len(b)
		}
		s.write(b[:n])
		return n
	}
	return 1
}

func (s *Screen) write(text []byte) {
	r := &s.rows[s.at]
	if s.afterCR && text[0] == ':' { // an error message about a word from a CRLF file
		r.text = append(r.text, '\r')
	} else if s.redraw {
		r.text = r.text[:0]
	}
	r.text, s.redraw, s.afterCR = append(r.text, text...), false, false
	if len(r.text) > maxRowBytes {
		s.emit(s.at)
		s.out, r.text = append(s.out, r.text...), r.text[:0]
	}
}

func (s *Screen) lineFeed() {
	s.rows[s.at].end = "\n"
	if s.afterCR {
		s.rows[s.at].end = "\r\n"
	}
	s.at++
	s.afterCR, s.redraw = false, s.at < len(s.rows)
	if s.redraw {
		return
	}
	var next row
	if len(s.rows) == maxRows {
		next.text = s.rows[0].text[:0]
		s.emit(1)
	}
	s.rows = append(s.rows, next)
}

func (s *Screen) escape(b []byte) int {
	n := escapeLen(b)
	switch {
	case n == 0:
		s.partial = bytes.Clone(b)
		return len(b)
	case n == 1:
		s.write(b[:1])
	case b[1] == '[' && b[n-1] != 'm':
		count, _ := strconv.ParseUint("0"+string(b[2:n-1]), 10, 16) // 0 selects the default
		s.move(b[n-1], max(int(count), 1))
	}
	return n
}

// move applies the cursor movements that progress displays use.
func (s *Screen) move(command byte, count int) {
	switch command {
	case 'A', 'F':
		s.at, s.redraw = max(s.at-count, 0), true
	case 'B', 'E':
		s.at, s.redraw = min(s.at+count, len(s.rows)-1), true
	case 'G':
		s.redraw = s.redraw || count == 1
	case 'D':
		s.redraw = s.redraw || count >= len(s.rows[s.at].text)
	}
}

// emit makes the first n rows final.
func (s *Screen) emit(n int) {
	for _, r := range s.rows[:n] {
		s.out = append(append(s.out, r.text...), r.end...)
	}
	s.rows, s.at = s.rows[n:], s.at-n
}
