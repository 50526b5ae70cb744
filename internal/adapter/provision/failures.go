package provision

import (
	"fmt"
	"slices"
	"time"

	"skerry.internal/internal/base/retry"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// quickAttempts is how often a job may run in vain before longPauses apply.
	quickAttempts = 3
	// keptEnds limits the ended pilots that a manager remembers.
	keptEnds = 40
)

// longPauses limit what a broken pool is charged, and still let it recover unattended. The last one repeats.
var longPauses = []time.Duration{15 * time.Minute, time.Hour, 4 * time.Hour}

// streak has one pilot of each job that failed in a row, newest first.
type streak []*skerryv1.Pilot

// attempts counts the latest failed starts. Jobs that overlapped count once, because one short outage fails them all.
func (s streak) attempts() (n int) {
	var submitted time.Time
	for _, p := range s {
		if p.End.GetReason() != reasonStartFailed {
			break
		}
		if n == 0 || !p.Ended.AsTime().After(submitted) {
			n++
			submitted = p.Created.AsTime()
		}
	}
	return n
}

// longPause is 0 until the quick attempts are used up.
func (s streak) longPause() time.Duration {
	extra := s.attempts() - quickAttempts
	if extra < 0 {
		return 0
	}
	return longPauses[min(extra, len(longPauses)-1)]
}

// retryAt returns when the next job may be submitted. first is the delay after one failure.
func (s streak) retryAt(first time.Duration) time.Time {
	delay := retry.Backoff{First: first, Max: maxBackoff}.Delay(len(s))
	return s[0].Ended.AsTime().Add(max(delay, s.longPause()))
}

// problem returns the latest failure. During a long pause, it adds how to end that.
func (s streak) problem(now time.Time) *skerryv1.PoolProblem {
	last := s[0].End
	until := s[0].Ended.AsTime().Add(s.longPause())
	if s.longPause() == 0 || !now.Before(until) {
		return last
	}
	return &skerryv1.PoolProblem{Reason: last.Reason, Message: fmt.Sprintf(
		"%s. After %d attempts, the next is at %s. To try again now, run skerry up, or restart a shared cluster's provisioner",
		last.Message, s.attempts(), until.Format("15:04 MST"))}
}

// nodes returns where pilots failed to start.
func (s streak) nodes() (nodes []string) {
	for _, p := range s {
		node := p.Job.GetNode()
		if p.End.GetReason() == reasonStartFailed && node != "" && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// withEarlier adds one pilot of each job that the coordinator no longer lists. A few large jobs fill its list.
func withEarlier(ended, earlier []*skerryv1.Pilot) []*skerryv1.Pilot {
	for _, p := range earlier {
		listed := slices.ContainsFunc(ended, func(q *skerryv1.Pilot) bool { return jobName(q) == jobName(p) })
		if !listed && len(ended) < keptEnds {
			ended = append(ended, p)
		}
	}
	return ended
}
