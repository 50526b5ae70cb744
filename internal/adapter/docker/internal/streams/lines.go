package streams

import (
	"bytes"
	"slices"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
)

const timestampLayout = "2006-01-02T15:04:05.000000000Z07:00 "

type piece struct {
	stream stdcopy.StdType
	data   []byte
}

// Lines has the options of docker logs.
type Lines struct {
	// Until is the zero time for no limit.
	Since, Until time.Time
	Timestamps   bool
	// Tail is how many lines to keep for FlushTail. If it is negative, all are written.
	Tail int

	last []piece
	// inLine says for each stream that its last piece did not end a line.
	inLine [stdcopy.Systemerr]bool
}

// add returns the lines to write now.
func (l *Lines) add(p piece, at time.Time) (lines []piece) {
	if at.Before(l.Since) || !l.Until.IsZero() && at.After(l.Until) {
		return nil
	}
	for line := range bytes.Lines(p.data) {
		continues := l.inLine[p.stream]
		l.inLine[p.stream] = line[len(line)-1] != '\n'
		if l.Timestamps && !continues {
			line = append(at.UTC().AppendFormat(nil, timestampLayout), line...)
		}
		switch n := len(l.last); {
		case l.Tail < 0:
			lines = append(lines, piece{p.stream, line})
		case continues && n > 0 && l.last[n-1].stream == p.stream:
			l.last[n-1].data = append(l.last[n-1].data, line...)
		default:
			l.last = append(l.last, piece{p.stream, slices.Clip(line)})[max(n+1-l.Tail, 0):]
		}
	}
	return lines
}
