package ranks

import (
	"bytes"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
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

// report describes a live rank. Only rank 0 is drained before it is committed.
func (r *rank) report(cursor uint64) *skerryv1.RankReport {
	s, _ := r.get()
	record, page := r.x.Snapshot(), supervisor.LogPage{Next: cursor}
	if h := r.x.Process.Handle(); h != nil {
		if read, err := r.read(h.Dir(), cursor); err == nil { // the rank's state matters more
			page = read
		}
	}
	if s.exit == nil {
		page = wholeLines(page, time.Now())
	}
	if s.exit != nil {
		record.State, record.Verdict = live.Outcome(*s.exit)
		if record.State == skerryv1.StateCompleted && record.Verdict.Owner == ending.Cluster {
			record.State = skerryv1.StateFailed
		}
		record.Usage, record.WaitingFor = live.Usage(*s.exit), ""
		live.SetTimes(record.Times, *s.exit, time.Now())
	} else if record.State == skerryv1.StateQueued && s.turn {
		record.WaitingFor = r.gangs.cfg.WaitingFor(r.x)
	}
	report := reportOf(record, cursor, page)
	report.Member.Host, report.Member.LacksDevices = s.host, record.WaitingFor != "" && r.lacksDevices()
	report.Member.Drained = !r.follows && s.exit != nil && page.Next == cursor
	return report
}

func (r *rank) lacksDevices() bool {
	broker, ok := r.gangs.cfg.Launcher.(DeviceQueue)
	return ok && broker.WaitsForDevices(r.x.ID)
}

// DeviceQueue is a live.Launcher that can tell a wait for devices from its other waits.
type DeviceQueue interface{ WaitsForDevices(id string) bool }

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
