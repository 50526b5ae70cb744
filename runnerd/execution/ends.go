package execution

import (
	"cmp"
	"context"
	"strings"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/api/outcome"
	"skerry.internal/internal/telemetry/mask"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
)

const (
	// endsPage is how many ends one message may have.
	endsPage = 256
	// endsDelay batches completions, and lets the response to the caller go first. It doubles,
	// up to busyEndsDelay, while each batch has several.
	endsDelay, busyEndsDelay = 20 * time.Millisecond, 160 * time.Millisecond
	// commandBytes of what ran are told with its end.
	commandBytes = 200
)

// WatchEnds sends the ends after a number of a log, then each new one, until ctx
// ends or the engine stops. after counts only for the log that it came from: for
// another one all ends are sent. The first message may be empty; it names the log.
func (q *Queries) WatchEnds(ctx context.Context, log string, after uint64, send func(log string, ends []*skerryv1.ExecutionEnd) error) error {
	own, err := q.journal.EndLog(ctx)
	if err != nil {
		return err
	}
	if log != own {
		after = 0
	}
	delay := endsDelay
	for first := true; ; first = false {
		more := q.journal.Ended()
		page, err := q.journal.EndsAfter(ctx, after, endsPage)
		if err != nil {
			return err
		}
		if first || len(page) > 0 {
			if err := send(own, executionEnds(page)); err != nil {
				return err
			}
		}
		if n := len(page); n > 0 {
			after = page[n-1].Seq
		}
		if len(page) == endsPage {
			continue
		}
		delay = nextEndsDelay(delay, len(page))
		select {
		case <-more:
			if time.Sleep(delay); q.open.Err() != nil {
				return nil //nolint:nilerr // the engine has stopped
			}
		case <-q.open.Done():
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func nextEndsDelay(last time.Duration, batched int) time.Duration {
	if batched < 2 {
		return endsDelay
	}
	return min(2*last, busyEndsDelay)
}

func executionEnds(page []journal.End) []*skerryv1.ExecutionEnd {
	var out []*skerryv1.ExecutionEnd
	for _, end := range page {
		r := end.Record
		if _, err := ids.Parse(ids.Revision, r.Id); err == nil {
			out = append(out, &skerryv1.ExecutionEnd{Seq: end.Seq, RevisionId: r.Id, Agent: r.Agent, State: r.State, Outcome: r.GetVerdict().GetDetail()})
			continue
		}
		_, notStep := ids.Parse(ids.Revision, r.Workspace)
		notice := strings.Join(outcome.DeviceNotices(r), "; ")
		reported := instancerecord.IsLease(r) && r.GetVerdict().GetOwner() != ending.Cluster && notice == "" // by skerry-lease
		verdict := cmp.Or(r.GetVerdict(), &skerryv1.Verdict{})                                               // an erased execution has none
		out = append(out, &skerryv1.ExecutionEnd{Seq: end.Seq, ExecutionId: r.Id, Agent: r.Agent, State: r.State, Step: notStep == nil || r.RankOf != nil || reported, Rank: verdict.Rank,
			Verdict: cmp.Or(r.GetVerdict().GetReason(), r.GetVerdict().GetKind()), ExitCode: verdict.ExitCode, Command: commandText(r.GetCommand()), Ended: r.GetTimes().GetEnded(),
			Fault: faultOf(r.GetVerdict()), DeviceNotice: notice})
	}
	return out
}

func faultOf(v *skerryv1.Verdict) string {
	if v.GetOwner() != ending.Cluster {
		return ""
	}
	return v.Cause
}

func commandText(c *skerryv1.Command) string {
	text := mask.Command(c)
	return strings.ToValidUTF8(text[:min(len(text), commandBytes)], "")
}
