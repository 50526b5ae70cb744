package instances

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
)

// maxExplained limits the runners that an error describes.
const maxExplained = 5

// everFits has the checks whose result does not depend on a runner's state. Chips are counted apart,
// because the check counts only those that are in service.
var everFits = fit.Instance.Without(fit.Down, fit.Cordoned, fit.Draining, fit.NPU)

// requestFields has the field of the request that each lasting rejection concerns.
var requestFields = map[fit.Reason]string{fit.NPU: "npu", fit.Label: "runnerSelector"}

// unsatisfiable returns an error that is not retryable, if no runner or pool could take a start even if all were up, idle
// and in service. Otherwise, or if the cluster has no permanent runner that executes, it returns nil.
func (s *Scheduler) unsatisfiable(ctx context.Context, q *search) error {
	work := q.Work
	work.Architecture = q.fixed()
	var rejected []fit.Rejection
	for _, h := range s.candidates(ctx, q, s.everyRunner(q)) {
		why := s.lastingRejection(h, &work)
		switch {
		case h.Pilot, why.Reason == fit.Storage, why.Reason == fit.OutOfScope:
		case why.Reason == "":
			return nil
		default:
			rejected = append(rejected, why)
		}
	}
	if len(rejected) == 0 {
		return nil
	}
	message := "no runner is eligible: " + describeRejections(rejected)
	if q.pooled != nil {
		unserved := s.Pools.Check(ctx, q.pooled)
		if unserved == nil {
			return nil
		}
		message += "; " + copyOf(unserved).Message
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "", "%s", message)
	e.Field = requestFields[rejected[0].Reason]
	if slices.ContainsFunc(rejected, func(why fit.Rejection) bool { return why.Reason == fit.NPU }) {
		e.Field = requestFields[fit.NPU]
	}
	return e.Suggest("relax the requirements, or see the details (%s)", action.ExplainPlacement)
}

// lastingRejection is zero if a runner may take the work at some time.
func (s *Scheduler) lastingRejection(h host, work *fit.Work) fit.Rejection {
	why := everFits.Reject(&h.Host, work)
	if why.Reason != "" || !s.lacksChips(h.Name, work.NPU) {
		return why
	}
	if !h.Up {
		message := fmt.Sprintf("it had %d NPUs when it was last connected, %d needed", s.Store.Read().Runner(h.Name).GetChips(), work.NPU)
		return fit.Rejection{Runner: h.Name, Reason: fit.NPU, Message: message}
	}
	return fit.Instance.Without(fit.Cordoned, fit.Draining).Reject(&h.Host, work)
}

func (s *Scheduler) lacksChips(runner string, count uint32) bool {
	return links.LacksChips(s.Store.Read().Runner(runner), s.Links.Get(runner), count)
}

func describeRejections(rejected []fit.Rejection) string {
	var parts []string
	for _, why := range rejected[:min(len(rejected), maxExplained)] {
		parts = append(parts, why.Runner+": "+why.Message)
	}
	text := strings.Join(parts, "; ")
	if more := len(rejected) - len(parts); more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	return text
}

// checkPools returns an error if no pool could start a pilot for an instance. It names the field at fault.
func (s *Scheduler) checkPools(ctx context.Context, q *search) error {
	unserved := s.Pools.Check(ctx, q.pooled)
	if unserved == nil {
		return nil
	}
	e := copyOf(unserved)
	withoutChips := proto.CloneOf(q.pooled)
	withoutChips.Npus = 0
	switch {
	case e.Field == "options.timeoutS":
		e.Field = "spec.timeoutS"
	case e.Reason == problem.NoRunner && s.Pools.Check(ctx, withoutChips) == nil:
		e.Field = requestFields[fit.NPU]
	}
	return e
}
