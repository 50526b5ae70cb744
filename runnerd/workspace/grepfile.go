package workspace

import (
	"bytes"
	"context"
	"errors"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/textform"
)

const (
	// maxSearchedLine is the length in bytes from which a line is searched in
	// pieces of that size.
	maxSearchedLine = 2 << 20
	// maxShownLine is what a match shows of its line, in bytes; contextBefore is
	// how much of that stands before the match in a longer line.
	maxShownLine  = 500
	contextBefore = 100
)

// errEnough ends the search of a file that has as many matches as are wanted.
var errEnough = errors.New("enough matches")

// fileSearch finds the matching lines of one file.
type fileSearch struct {
	ctx     context.Context //nolint:containedctx // of the search that this is a part of
	pattern *Pattern
	// after leaves out matches up to this line; most bounds those that are kept.
	after uint64
	most  int
	// growing is set for a live file, which may end inside a character.
	growing bool

	line    uint64 // number of the lines before the next text
	found   []*skerryv1.GrepMatch
	binary  bool
	decoder textform.Decoder
	carry   []byte // the start of a line that a piece of the file ended in
}

// end searches what is left when the whole file was read.
func (s *fileSearch) end() error {
	if err := s.addText(s.decoder.Next(nil, true)); err != nil || len(s.carry) == 0 {
		return err
	}
	return s.scan(s.carry)
}

// add searches the next piece of the file, whole lines at a time.
func (s *fileSearch) add(p []byte) error {
	s.decoder.Growing, s.decoder.PreferUTF8 = s.growing, true
	p = s.decoder.Next(p, false)
	if s.binary = s.decoder.Binary; s.binary {
		return errEnough
	}
	return s.addText(p)
}

func (s *fileSearch) addText(p []byte) error {
	size := len(p)
	if size == 0 {
		return nil
	}
	if len(s.carry) > 0 {
		end := bytes.IndexByte(p, '\n') + 1
		if end == 0 {
			end = size
		}
		s.carry = append(s.carry, p[:end]...)
		p = p[end:]
		if len(p) == 0 && s.carry[len(s.carry)-1] != '\n' && len(s.carry) < maxSearchedLine {
			return nil
		}
		if err := s.scan(s.carry); err != nil {
			return err
		}
		s.carry = s.carry[:0]
	}
	end := bytes.LastIndexByte(p, '\n') + 1
	s.carry = append(s.carry, p[end:]...)
	return s.scan(p[:end])
}

// scan searches text, which ends with a line's end unless it is the file's or
// the line is too long.
func (s *fileSearch) scan(text []byte) error {
	hunt := hunt{s.pattern.needle, text}
	counted := 0 // s.line is that of this place
	for at, looked := 0, 1; at < len(text); looked++ {
		if at = hunt.next(at); at < 0 || (looked%64 == 0 && s.ctx.Err() != nil) {
			break
		}
		start, end := bytes.LastIndexByte(text[:at], '\n')+1, len(text)
		if i := bytes.IndexByte(text[at:], '\n'); i >= 0 {
			end = at + i
		}
		line := bytes.TrimSuffix(text[start:end], []byte("\r"))
		where, ok := s.pattern.match(s.ctx, line, at-start)
		if ok {
			s.line += uint64(bytes.Count(text[counted:start], newline))
			counted = start
			if s.line >= s.after {
				s.found = append(s.found, shownLine(s.line+1, line, where))
			}
			if len(s.found) == s.most {
				return errEnough
			}
		}
		at = end + 1
	}
	s.line += uint64(bytes.Count(text[counted:], newline))
	return s.ctx.Err()
}

var newline = []byte{'\n'}

// shownLine is a match; of a long line it shows what is around it.
func shownLine(number uint64, line []byte, at int) *skerryv1.GrepMatch {
	shown := line
	if len(line) > maxShownLine {
		start := min(max(at-contextBefore, 0), len(line)-maxShownLine)
		start = cutRune(line, start)
		shown = line[start:]
		shown = shown[:cutRune(shown, maxShownLine)]
	}
	return &skerryv1.GrepMatch{Line: number, Text: strings.ToValidUTF8(string(shown), "\uFFFD"), OmittedBytes: uint64(len(line) - len(shown))}
}
