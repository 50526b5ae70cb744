package imagebuild

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/buildrecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// With three more lines, these are within buildrecord.MaxLog.
const (
	headBytes = 128 << 10
	// stepBytes extends a full head with the builder's own lines, so that a reader still sees the progress.
	stepBytes = 48 << 10
	tailBytes = 64 << 10
)

// Log collects the start and the end of a build's output. Clients read by position, so the
// end is stored only when the build has finished. The zero value is an empty log.
type Log struct {
	mu                 sync.Mutex
	head, tail         []*skerryv1.BuildLine
	headSize, tailSize int
	omitted            int
	partial            []byte
	// redraw is set after a carriage return.
	redraw bool
}

// Write adds a command's output. Of a line that a progress bar redraws, it keeps the last state.
func (l *Log) Write(data []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range data {
		switch {
		case b == '\n':
			l.add(buildrecord.Output, string(l.partial))
			l.partial = l.partial[:0]
		case b == '\r':
		case l.redraw:
			l.partial = append(l.partial[:0], b)
		case len(l.partial) < buildrecord.MaxLine:
			l.partial = append(l.partial, b)
		}
		l.redraw = b == '\r'
	}
	return len(data), nil
}

// Info adds a line of the builder's own.
func (l *Log) Info(text string) { l.say(buildrecord.Info, text) }

// Warn adds a warning.
func (l *Log) Warn(text string) { l.say(buildrecord.Warn, text) }

func (l *Log) say(kind, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endLine()
	l.add(kind, text)
}

func (l *Log) endLine() {
	if len(l.partial) > 0 {
		l.add(buildrecord.Output, string(l.partial))
		l.partial = l.partial[:0]
	}
}

func (l *Log) add(kind, text string) {
	line := &skerryv1.BuildLine{Time: timestamppb.Now(), Kind: kind, Text: clip(text, buildrecord.MaxLine)}
	if l.headSize < headBytes {
		l.addToHead(line)
		return
	}
	if len(l.tail) == 0 {
		l.addToHead(&skerryv1.BuildLine{Time: line.Time, Kind: buildrecord.Warn, Text: "the log is long, so only the steps follow, and the last output when the build ends"})
	}
	if kind == buildrecord.Info && l.headSize < headBytes+stepBytes {
		l.addToHead(line)
	}
	l.tail = append(l.tail, line)
	l.tailSize += buildrecord.Size(line)
	for l.tailSize > tailBytes {
		l.tailSize -= buildrecord.Size(l.tail[0])
		l.tail = l.tail[1:]
		l.omitted++
	}
}

func (l *Log) addToHead(line *skerryv1.BuildLine) {
	l.head = append(l.head, line)
	l.headSize += buildrecord.Size(line)
}

// settled returns the lines whose position is final.
func (l *Log) settled() []*skerryv1.BuildLine {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.head)
}

// Lines returns the whole log. Call it when no command is running.
func (l *Log) Lines() []*skerryv1.BuildLine {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endLine()
	all := slices.Clone(l.head)
	if l.omitted > 0 {
		text := fmt.Sprintf("%d lines are omitted; skerry exec list shows the steps, which have their own logs", l.omitted)
		all = append(all, &skerryv1.BuildLine{Time: l.tail[0].Time, Kind: buildrecord.Warn, Text: text})
	}
	return append(all, l.tail...)
}

// clip returns valid UTF-8 within a size in bytes.
func clip(text string, most int) string {
	text = strings.ToValidUTF8(text, "\ufffd")
	return strings.ToValidUTF8(text[:min(len(text), most)], "")
}
