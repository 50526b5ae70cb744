package execution

import (
	"context"
	"sync"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/meter"
	"skerry.internal/sandbox/supervisor"
)

const (
	// usagePage is the number of completions in one report.
	usagePage = 1024
	// youngest is the age below which an execution is not read while it runs.
	youngest = time.Second
	// readingsWait limits the time for asking all supervisors.
	readingsWait = 3 * time.Second
)

// ReportUsage returns what was used since a cursor, and the next cursor. The runner keeps
// no account of its own, so a report that is lost or repeated changes nothing.
func (q *Queries) ReportUsage(ctx context.Context, from *skerryv1.UsageCursor) (*skerryv1.ReportUsageResponse, error) {
	log, err := q.journal.EndLog(ctx)
	if err != nil {
		return nil, err
	}
	if log != from.GetLog() {
		from = nil
	}
	// An execution leaves this list after its end is in the journal, so it is in one of the two.
	open := map[string]*live.Execution{}
	for _, x := range q.live.All() {
		open[x.ID] = x
	}
	readings := q.readings(ctx, open)
	ends, err := q.journal.EndsAfter(ctx, from.GetAfter(), usagePage)
	if err != nil {
		return nil, err
	}
	next, more := &skerryv1.UsageCursor{Log: log, After: from.GetAfter(), Running: map[string]*skerryv1.UsageMark{}}, len(ends) == usagePage
	for id, mark := range from.GetRunning() {
		if more || open[id] != nil {
			next.Running[id] = mark
		}
	}
	sheet := meter.Sheet{}
	for _, end := range ends {
		id := end.Record.GetId()
		command := end.Record.GetWorkspace() != "" || end.Record.GetCommand().GetInstance() != ""       // not the end of an environment change
		visited := q.runner != "" && end.Record.GetRunner() != q.runner && end.Record.GetRunner() != "" // that runner has reported it
		if end.Record.GetTimes().GetEnded() != nil && command && !visited {
			sheet.AddEnded(end.Record, from.GetRunning()[id])
		}
		next.After = end.Seq
		delete(next.Running, id)
		delete(readings, id)
	}
	for id, reading := range readings {
		next.Running[id] = sheet.Add(open[id].Snapshot(), next.Running[id], reading)
	}
	return &skerryv1.ReportUsageResponse{Rows: sheet.Rows(), Cursor: next, More: more}, nil
}

// readings measures the executions whose commands are running, by id.
func (q *Queries) readings(ctx context.Context, all map[string]*live.Execution) map[string]meter.Reading {
	ctx, cancel := context.WithTimeout(ctx, readingsWait)
	defer cancel()
	out, processes := map[string]meter.Reading{}, sync.OnceValue(meter.ScanProcesses)
	for _, x := range all {
		h, record, now := x.Process.Handle(), x.Snapshot(), q.now()
		if h == nil || x.Plan.Served || record.State != skerryv1.StateRunning || now.Sub(record.GetTimes().GetStarted().AsTime()) < youngest {
			continue
		}
		status, err := h.Status(ctx)
		if err != nil || status.State != supervisor.StateRunning || status.Started.IsZero() {
			continue // a later report has this time
		}
		reading := meter.Reading{Started: status.Started, At: now}
		reading.CPU, reading.Memory = processes().Sandbox(status.LeaderPID)
		out[record.Id] = reading
	}
	return out
}
