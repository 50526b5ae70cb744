package execlog

import (
	"bytes"
	"unicode/utf8"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// StreamSummary is the bounded form of one stream: its beginning and its end.
type StreamSummary struct {
	Head []byte
	Tail []byte // empty if Head is all
	// Total bytes that the stream had; Omitted of them are in neither part.
	Total   uint64
	Omitted uint64
	// Lines counts line ends in what the log still has of the stream.
	Lines uint64
	// Filtered counts the bytes that a Filter removed. They are not part of Omitted.
	Filtered uint64
}

// Filter removes bytes from a stream. A result is valid until the next call.
type Filter interface {
	// Add consumes bytes and returns those that are ready.
	Add(b []byte) []byte
	// Flush returns the buffered bytes.
	Flush() []byte
}

// Summary gives at most limit bytes of each stream, a quarter from the head and
// the rest from the tail, where the outcome stands. Text is cut between
// characters. The limit applies after each stream's filter, which may be nil.
func Summary(dir string, limit int, outFilter, errFilter Filter) (stdout, stderr StreamSummary, err error) {
	collectors := newCollectors(limit, outFilter, errFilter)
	r := OpenLog(dir)
	for cursor := uint64(0); ; {
		page, err := r.ReadAt(cursor, 1<<20)
		if err != nil {
			return stdout, stderr, err
		}
		for _, rec := range page.Records {
			if rec.Cursor > cursor {
				collectors[Stdout].gap()
				collectors[Stderr].gap()
			}
			collectors[rec.Stream].add(rec.Data)
			cursor = rec.Cursor + uint64(len(rec.Data))
		}
		if page.Next > cursor {
			collectors[Stdout].gap()
			collectors[Stderr].gap()
		}
		cursor = page.Next
		if page.EOF || len(page.Records) == 0 && page.Dropped == 0 {
			break
		}
	}
	totals := wire.LogStats{StdoutBytes: collectors[Stdout].seen, StderrBytes: collectors[Stderr].seen}
	if r.exit != nil {
		totals = r.exit.Log
	}
	return collectors[Stdout].summary(totals.StdoutBytes), collectors[Stderr].summary(totals.StderrBytes), nil
}

// SummaryOf is Summary for the result of Writer.Short. It returns false, and leaves the filters
// unused, unless frames contain all that the totals count.
func SummaryOf(frames []byte, totals wire.LogStats, limit int, outFilter, errFilter Filter) (stdout, stderr StreamSummary, ok bool) {
	records, size := parseFrames(frames)
	if size != totals.TotalBytes {
		return stdout, stderr, false
	}
	collectors := newCollectors(limit, outFilter, errFilter)
	for _, rec := range records {
		collectors[rec.Stream].add(rec.Data)
	}
	return collectors[Stdout].summary(totals.StdoutBytes), collectors[Stderr].summary(totals.StderrBytes), true
}

func newCollectors(limit int, outFilter, errFilter Filter) map[Stream]*collector {
	collectors := map[Stream]*collector{Stdout: newCollector(limit), Stderr: newCollector(limit)}
	collectors[Stdout].filter, collectors[Stderr].filter = outFilter, errFilter
	return collectors
}

// collector keeps the first and the last bytes of a stream.
type collector struct {
	headMax, tailMax int
	head, tail       []byte
	headClosed       bool
	seen, lines      uint64
	filter           Filter
	passed           uint64 // bytes of seen that the filter returned
}

func newCollector(limit int) *collector {
	return &collector{headMax: limit / 4, tailMax: limit - limit/4}
}

func (c *collector) add(b []byte) {
	c.seen += uint64(len(b))
	if c.filter != nil {
		b = c.filter.Add(b)
	}
	c.keep(b)
}

func (c *collector) flush() {
	if c.filter != nil {
		c.keep(c.filter.Flush())
	}
}

func (c *collector) keep(b []byte) {
	c.passed += uint64(len(b))
	c.lines += uint64(bytes.Count(b, []byte{'\n'}))
	if !c.headClosed {
		n := min(len(b), c.headMax-len(c.head))
		c.head = append(c.head, b[:n]...)
		c.headClosed = len(c.head) == c.headMax
		b = b[n:]
	}
	c.tail = append(c.tail, b...)
	if len(c.tail) > 2*c.tailMax+maxFrame {
		c.tail = append(c.tail[:0], c.tail[len(c.tail)-c.tailMax:]...)
	}
}

// gap ends the head: what follows does not adjoin it.
func (c *collector) gap() {
	c.flush()
	c.headClosed = true
}

func (c *collector) summary(total uint64) StreamSummary {
	c.flush()
	filtered := c.seen - c.passed
	total = max(total, c.seen)
	tail := c.tail
	if len(tail) > c.tailMax {
		tail = tail[len(tail)-c.tailMax:]
	}
	if uint64(len(c.head)+len(tail)) == total-filtered {
		return StreamSummary{Head: append(c.head, tail...), Total: total, Lines: c.lines, Filtered: filtered}
	}
	s := StreamSummary{Head: trimEnd(c.head), Tail: trimStart(tail), Total: total, Lines: c.lines, Filtered: filtered}
	s.Omitted = total - filtered - uint64(len(s.Head)) - uint64(len(s.Tail))
	return s
}

// trimEnd drops an incomplete character at the end of what is text otherwise.
func trimEnd(b []byte) []byte {
	for cut := range min(utf8.UTFMax, len(b)+1) {
		if utf8.Valid(b[:len(b)-cut]) {
			return b[:len(b)-cut]
		}
	}
	return b
}

// trimStart drops the rest of a character at the start of what is text
// otherwise.
func trimStart(b []byte) []byte {
	for cut := range min(utf8.UTFMax, len(b)+1) {
		if cut > 0 && utf8.RuneStart(b[cut-1]) {
			break
		}
		if utf8.Valid(b[cut:]) {
			return bytes.Clone(b[cut:])
		}
	}
	return b
}

// ScanStats counts what the log holds, for an execution whose shim can't tell.
func ScanStats(dir string) (wire.LogStats, error) {
	var s wire.LogStats
	r := OpenLog(dir)
	for {
		page, err := r.ReadAt(s.TotalBytes, 1<<20)
		if err != nil {
			return s, err
		}
		for _, rec := range page.Records {
			if rec.Stream == Stdout {
				s.StdoutBytes += uint64(len(rec.Data))
			} else {
				s.StderrBytes += uint64(len(rec.Data))
			}
		}
		s.DroppedBytes += page.Dropped
		s.TotalBytes = page.Next
		if len(page.Records) == 0 && page.Dropped == 0 {
			return s, nil
		}
	}
}
