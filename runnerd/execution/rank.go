package execution

import (
	"bytes"
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/gang"
	"skerry.internal/sandbox/supervisor"
)

const (
	// rankPage is the most output in one report.
	rankPage    = 256 << 10
	rankRecords = 4096
	// rankChanges limits the size of the paths that a gang's record lists for each rank.
	rankChanges = 4 << 10
	// lineWait is how long an unfinished line is held back, so that other ranks do not split it.
	lineWait = 250 * time.Millisecond
)

// rank is what a live execution has as a member of a gang.
type rank struct {
	// led is closed when rank 0 has stopped leading its gang.
	led chan struct{}

	mu      sync.Mutex
	now     rankState
	changed chan struct{}

	reading sync.Mutex
	reader  *supervisor.LogReader
}

type rankState struct {
	// head is set for rank 0 of a gang of several, once it is loaded.
	head *gang.Head
	// turn: its turn in the workspace has come.
	turn bool
	// placed: it may hold devices and a slot. withdrawals counts the ends of that.
	placed      bool
	withdrawals int
	// host is set while it is ready, and hosts once it may start.
	host  *skerryv1.RankHost
	hosts []*skerryv1.RankHost
	// exit is set when its command has ended, which is before its record is terminal.
	exit *supervisor.Exit
	// cutOff: the pilot's allocation has ended.
	cutOff bool
}

func newRank(l Launch) *rank {
	if l.Rank == nil {
		return nil
	}
	return &rank{led: make(chan struct{}), changed: make(chan struct{}), now: rankState{placed: true}}
}

// leads reports whether the launch is rank 0 of several.
func (l Launch) leads() bool { return l.Rank != nil && l.Rank.Index == 0 && l.Rank.Size > 1 }

// follows reports whether the launch is a rank other than 0.
func (l Launch) follows() bool { return l.Rank != nil && l.Rank.Index > 0 }

// get is also valid for an execution that is no rank.
func (r *rank) get() (rankState, <-chan struct{}) {
	if r == nil {
		return rankState{}, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.now, r.changed
}

func (r *rank) update(change func(*rankState)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.now)
	close(r.changed)
	r.changed = make(chan struct{})
}

// await returns false if ctx ends before the condition holds.
func (r *rank) await(ctx context.Context, holds func(rankState) bool) (rankState, bool) {
	for {
		s, changed := r.get()
		if holds(s) {
			return s, true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return s, false
		}
	}
}

// read keeps its position in the log, because it is called several times a second.
func (r *rank) read(dir string, cursor uint64) (supervisor.LogPage, error) {
	r.reading.Lock()
	defer r.reading.Unlock()
	if r.reader == nil {
		r.reader = supervisor.OpenLog(dir)
	}
	return r.reader.ReadAt(cursor, rankPage)
}

// reportOf describes a rank by its record, which it may shorten, and a page of its log.
func reportOf(r *skerryv1.Execution, from uint64, page supervisor.LogPage) *skerryv1.RankReport {
	if len(page.Records) > rankRecords {
		page.Records, page.Next = page.Records[:rankRecords], page.Records[rankRecords].Cursor
	}
	for c := r.Changes; proto.Size(c) > rankChanges; c.Truncated = true {
		c.Created, c.Modified, c.Deleted, c.Bulk = c.Created[:len(c.Created)/2], c.Modified[:len(c.Modified)/2], c.Deleted[:len(c.Deleted)/2], c.Bulk[:len(c.Bulk)/2]
	}
	out := &skerryv1.RankReport{From: from, Member: &skerryv1.GangMember{ExecutionId: r.Id, Cursor: page.Next,
		Rank: &skerryv1.Rank{State: r.State, WaitingFor: r.WaitingFor, Verdict: r.Verdict, Devices: r.Devices, Usage: r.Usage,
			Started: r.GetTimes().GetStarted(), Changes: r.Changes}}}
	if ended := r.GetTimes().GetEnded(); ended != nil {
		out.EndedMsAgo = uint64(max(time.Since(ended.AsTime()).Milliseconds(), 0))
	}
	for _, record := range page.Records {
		stream := "stdout"
		if record.Stream == supervisor.Stderr {
			stream = "stderr"
		}
		out.Records = append(out.Records, &skerryv1.LogRecord{Cursor: record.Cursor, Stream: stream, Time: timestamppb.New(record.Time), Data: record.Data})
	}
	return out
}

// wholeLines leaves an unfinished last line for the next page, unless it is old or fills the page.
func wholeLines(page supervisor.LogPage, now time.Time) supervisor.LogPage {
	if page.EOF || page.Dropped > 0 {
		return page
	}
	for i := len(page.Records) - 1; i >= 0; i-- {
		r := &page.Records[i]
		if end := bytes.LastIndexByte(r.Data, '\n') + 1; end > 0 {
			r.Data, page.Records, page.Next = r.Data[:end], page.Records[:i+1], r.Cursor+uint64(end)
			return page
		}
	}
	if len(page.Records) > 0 && now.Sub(page.Records[0].Time).Abs() < lineWait {
		return supervisor.LogPage{Next: page.Records[0].Cursor}
	}
	return page
}

// isNews reports whether a report differs from the last one.
func isNews(r *skerryv1.RankReport, known *skerryv1.GangMember) bool {
	return r.Member.Cursor != r.From || !proto.Equal(r.Member, known)
}
