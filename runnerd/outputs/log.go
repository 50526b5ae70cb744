package outputs

import (
	"context"
	"fmt"
	"strings"

	"skerry.internal/internal/format/termtext"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

// A log is read in memory, so its size and the number of concurrent reads are limited.
const (
	maxLogBytes = 128 << 20
	maxLogReads = 2
)

// LogPages returns the page of an execution's log at a cursor.
type LogPages func(cursor uint64) (supervisor.LogPage, error)

// ReadLog is like Read for an execution's retained output: stdout, then stderr,
// without escape sequences.
func (s *Store) ReadLog(ctx context.Context, pages LogPages, req *skerryv1.ReadOutputRequest) (*skerryv1.ReadOutputResponse, error) {
	if err := check(req); err != nil {
		return nil, err
	}
	select {
	case s.logReads <- struct{}{}:
		defer func() { <-s.logReads }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	var log logText
	if err := log.load(pages); err != nil {
		return nil, err
	}
	out := selectText(log.text(), req)
	out.DroppedBytes = log.dropped
	switch {
	case log.ended:
		out.Advice = s.advice(req, out)
	case log.full():
		out.Advice = fmt.Sprintf("only the first %d MiB are covered; read the rest in the execution's log from cursor %d", maxLogBytes>>20, log.cursor)
	default:
		out.Advice = "the execution has not finished, so more output may follow"
	}
	return out, nil
}

// logText keeps the streams apart, so that one cannot split a word of the other.
type logText struct {
	stdout, stderr  []byte
	cursor, dropped uint64
	ended           bool
}

func (l *logText) full() bool { return len(l.stdout)+len(l.stderr) >= maxLogBytes }

func (l *logText) load(pages LogPages) error {
	for !l.ended && !l.full() {
		before := l.cursor
		page, err := pages(before)
		if err != nil {
			return err
		}
		for _, r := range page.Records {
			l.skipTo(r.Cursor)
			if r.Stream == supervisor.Stderr {
				l.stderr = append(l.stderr, r.Data...)
			} else {
				l.stdout = append(l.stdout, r.Data...)
			}
			l.cursor += uint64(len(r.Data))
		}
		l.skipTo(page.Next)
		if l.ended = page.EOF; l.cursor == before {
			break
		}
	}
	return nil
}

// skipTo marks a gap in each stream that has started.
func (l *logText) skipTo(cursor uint64) {
	if cursor <= l.cursor {
		return
	}
	for _, stream := range []*[]byte{&l.stdout, &l.stderr} {
		if len(*stream) > 0 {
			*stream = fmt.Appendf(*stream, "\n[... log retention dropped %d bytes of stdout and stderr ...]\n", cursor-l.cursor)
		}
	}
	l.dropped += cursor - l.cursor
	l.cursor = cursor
}

func (l *logText) text() string {
	stdout, stderr, between := termtext.StripEscapes(l.stdout), termtext.StripEscapes(l.stderr), ""
	if len(stdout) > 0 && len(stderr) > 0 {
		between = "\n--- stderr ---\n"
	}
	return strings.ToValidUTF8(string(stdout)+between+string(stderr), "\uFFFD")
}
