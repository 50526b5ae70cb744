package gang

import (
	"bytes"
	"fmt"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

// labeller starts each line with its rank. It has the last line of each stream.
type labeller [2]line

// line is unfinished if Open. After a carriage return, its next text needs a label again.
type line struct {
	Open     bool   `json:"open,omitempty"`
	Returned bool   `json:"returned,omitempty"`
	Rank     uint32 `json:"rank,omitempty"`
}

// page returns a report's output for the gang's log.
func (l *labeller) page(rank uint32, r *skerryv1.RankReport) (pieces []supervisor.LogRecord) {
	cursor := r.GetFrom()
	add := func(stream supervisor.Stream, data []byte, at time.Time) {
		if n := len(pieces); n == 0 || pieces[n-1].Stream != stream {
			pieces = append(pieces, supervisor.LogRecord{Stream: stream, Time: at})
		}
		last := &pieces[len(pieces)-1]
		last.Data = l[stream-supervisor.Stdout].label(last.Data, rank, data)
	}
	skipTo := func(next uint64) {
		if next > cursor {
			add(supervisor.Stderr, fmt.Appendf(nil, "[... %d bytes dropped ...]\n", next-cursor), time.Now())
		}
	}
	for _, record := range r.GetRecords() {
		skipTo(record.GetCursor())
		stream := supervisor.Stdout
		if record.GetStream() == "stderr" {
			stream = supervisor.Stderr
		}
		add(stream, record.GetData(), record.GetTime().AsTime())
		cursor = record.GetCursor() + uint64(len(record.GetData()))
	}
	skipTo(r.GetMember().GetCursor())
	return pieces
}

// label appends data to out. It ends another rank's unfinished line first.
func (l *line) label(out []byte, rank uint32, data []byte) []byte {
	for len(data) > 0 {
		if l.Open && l.Rank != rank {
			out, *l = append(out, '\n'), line{}
		}
		if !l.Open || l.Returned && data[0] != '\n' && data[0] != '\r' {
			out = fmt.Appendf(out, "[rank %d] ", rank)
		}
		end := bytes.IndexAny(data, "\r\n") + 1
		if end == 0 {
			end = len(data)
		}
		*l = line{Open: data[end-1] != '\n', Returned: data[end-1] == '\r', Rank: rank}
		out, data = append(out, data[:end]...), data[end:]
	}
	return out
}
