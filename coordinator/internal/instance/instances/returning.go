package instances

import (
	"context"
	"fmt"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/internal/api/origin"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// restartTime is how long a runner that is recorded as down may still be restarting, as in an upgrade.
const restartTime = time.Minute

// whileDown has the checks that apply to a runner that is not connected, except for the number of its chips.
var whileDown = fit.Instance.Without(fit.Down, fit.NPU)

// awaitReturn returns an error that keeps a start waiting, if a permanent runner that might take it is likely to
// reconnect, or to find its chips. Otherwise it returns nil. Pools replace their pilots, and have their own wait.
func (s *Scheduler) awaitReturn(ctx context.Context, q *search, d decision) error {
	if q.noPlace {
		return nil
	}
	via, anyRunner := origin.Of(ctx).Via, q.named == ""
	fromCLI := via == origin.CLI && anyRunner
	// A listener already waits if no runner is up, but it would take the refusal of an unsuitable runner as final.
	someUp := slices.ContainsFunc(d.rejected, func(why fit.Rejection) bool { return why.Reason != fit.Down })
	viaListener := via == origin.Docker || via == origin.E2B
	fromListener := viaListener && anyRunner && someUp
	waits := q.turn.HasWaited() || fromCLI || fromListener
	for _, h := range s.candidates(ctx, q, s.everyRunner(q)) {
		scanning := q.Work.NPU > 0 && s.isScanning(h.Name)
		absent := scanning || s.mayReturn(h.Name)
		if h.Pilot || !absent || !whileDown.Fits(&h.Host, &q.Work) || s.lacksChips(h.Name, q.Work.NPU) {
			continue
		}
		if scanning {
			return notScanned(h.Name)
		}
		// A leader that the runner has yet to reach cannot know whether the start waited for it under the last one.
		if waits || s.Links.Census(h.Name) == nil {
			return notReconnected(h.Name, q.turn.HasKey() && !fromCLI)
		}
	}
	return nil
}

// mayReturn reports whether a runner is not connected, but is recorded as up or has only just gone down.
func (s *Scheduler) mayReturn(name string) bool {
	r := s.Store.Read().Runner(name)
	neverConnected := r.GetVersion() == ""
	if s.Links.Open(name) != nil || neverConnected {
		return false
	}
	return r.GetState() == skerryv1.RunnerUp || s.Store.Now().Sub(r.GetChanged().AsTime()) < restartTime
}

// isScanning reports whether a runner has connected before its first scan of devices has ended.
func (s *Scheduler) isScanning(name string) bool {
	l := s.Links.Get(name)
	return l != nil && l.Inventory().Scheduling.GetScanning()
}

func notScanned(runner string) error {
	return lackOfCapacity(fmt.Sprintf("runner %q has not found its chips yet", runner))
}

// notReconnected returns an error that the start's client repeats. Every CLI repeats a lack of capacity, but
// an outage only after such a wait. Other clients with a key repeat an outage.
func notReconnected(runner string, repeatsOutage bool) error {
	if repeatsOutage {
		return rpcerr.Unreachable(runner)
	}
	return lackOfCapacity(fmt.Sprintf("runner %q has not reconnected yet", runner))
}

func lackOfCapacity(message string) error {
	e := problem.Limit("", message, "repeat the call")
	e.Message = message
	return e.Retry()
}
