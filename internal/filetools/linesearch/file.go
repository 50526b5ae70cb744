// Package linesearch finds the lines of a text file that match a pattern of the file tools.
package linesearch

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"skerry.internal/internal/filetools/textform"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxSearchedLine is the length in bytes from which a line is searched in
	// pieces of that size.
	maxSearchedLine = 2 << 20
	// MaxShownLine is what a match shows of its line, in bytes; contextBefore is
	// how much of that stands before the match in a longer line.
	MaxShownLine  = 500
	contextBefore = 100
)

// errEnough ends the search of a file that has as many matches as are wanted.
var errEnough = errors.New("enough matches")

// File finds the matching lines of one file.
type File struct {
	Context context.Context //nolint:containedctx // of the search that this is a part of
	Pattern *Pattern
	// After leaves out matches up to this line; Most bounds those that are kept.
	After uint64
	Most  int
	// Growing is set for a live file, which may end inside a character.
	Growing bool

	line    uint64 // number of the lines before the next text
	Found   []*skerryv1.GrepMatch
	Binary  bool
	Decoder textform.Decoder
	carry   []byte // the start of a line that a piece of the file ended in
}

// Search searches a whole file, which read passes to add in pieces.
func (s *File) Search(read func(add func([]byte) error) error) error {
	err := read(s.add)
	if err == nil {
		err = s.end()
	}
	if s.carry = nil; errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// end searches what is left when the whole file was read.
func (s *File) end() error {
	if err := s.addText(s.Decoder.Next(nil, true)); err != nil || len(s.carry) == 0 {
		return err
	}
	return s.scan(s.carry)
}

// add searches the next piece of the file, whole lines at a time.
func (s *File) add(p []byte) error {
	s.Decoder.Growing, s.Decoder.PreferUTF8 = s.Growing, true
	p = s.Decoder.Next(p, false)
	if s.Binary = s.Decoder.Binary; s.Binary {
		return errEnough
	}
	return s.addText(p)
}

func (s *File) addText(p []byte) error {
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
func (s *File) scan(text []byte) error {
	hunt := hunt{s.Pattern.needle, text}
	counted := 0 // s.line is that of this place
	for at, looked := 0, 1; at < len(text); looked++ {
		if at = hunt.next(at); at < 0 || (looked%64 == 0 && s.Context.Err() != nil) {
			break
		}
		start, end := bytes.LastIndexByte(text[:at], '\n')+1, len(text)
		if i := bytes.IndexByte(text[at:], '\n'); i >= 0 {
			end = at + i
		}
		line := bytes.TrimSuffix(text[start:end], []byte("\r"))
		where, ok := s.Pattern.match(s.Context, line, at-start)
		if ok {
			s.line += uint64(bytes.Count(text[counted:start], newline))
			counted = start
			if s.line >= s.After {
				s.Found = append(s.Found, shownLine(s.line+1, line, where))
			}
			if len(s.Found) == s.Most {
				return errEnough
			}
		}
		at = end + 1
	}
	s.line += uint64(bytes.Count(text[counted:], newline))
	return s.Context.Err()
}

var newline = []byte{'\n'}

// shownLine is a match; of a long line it shows what is around it.
func shownLine(number uint64, line []byte, at int) *skerryv1.GrepMatch {
	shown := line
	if len(line) > MaxShownLine {
		start := min(max(at-contextBefore, 0), len(line)-MaxShownLine)
		start = textform.CutRune(line, start)
		shown = line[start:]
		shown = shown[:textform.CutRune(shown, MaxShownLine)]
	}
	return &skerryv1.GrepMatch{Line: number, Text: strings.ToValidUTF8(string(shown), "\uFFFD"), OmittedBytes: uint64(len(line) - len(shown))}
}
