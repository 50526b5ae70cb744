package coordinatortest

import (
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// freedLevel is the API level from which a runner reports freed capacity.
const freedLevel = 7

// capacity counts the places that have become free.
type capacity struct {
	live  uint32
	freed uint64
}

// report must see each state before a start.
func (c *capacity) report(report *skerryv1.InstanceReport, level uint32) {
	summary := report.GetSummary()
	if summary.GetLive() < c.live {
		c.freed++
	}
	if c.live = summary.GetLive(); level >= freedLevel {
		report.Freed, report.Places = c.freed+1, summary.GetMax()-min(c.live, summary.GetMax())
	}
}

// refuseIfFull needs mu.
func (r *Runner) refuseIfFull(h http.Header) error {
	if summary := r.instanceReport().GetSummary(); summary.GetLive() < summary.GetMax() && !instancerecord.ReadWaits(h).OnlyCheck {
		return nil
	}
	e := problem.New(connect.CodeResourceExhausted, problem.LimitExceeded, "stop one", "the runner is full").Retry()
	if r.APILevel >= freedLevel {
		e.Wait = &skerryv1.CapacityWait{Lacks: instancerecord.LacksPlaces}
	}
	return problem.Connect(e)
}
