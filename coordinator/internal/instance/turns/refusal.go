package turns

import (
	"errors"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/instance/startqueue"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// IsFull reports whether a start was refused for capacity that other instances will free.
func IsFull(err error) bool {
	p := problem.Of(err)
	return p.GetReason() == problem.LimitExceeded && p.GetRetryable()
}

// MustWait includes the wait for a pilot.
func MustWait(err error) bool {
	return IsFull(err) || problem.Of(err).GetReason() == problem.WaitingForPilot
}

func runnersAway(err error) bool {
	reason := problem.Of(err).GetReason()
	return reason == problem.RunnerUnreachable || reason == problem.NoRunner || reason == problem.OutcomeUnknown
}

var errBehind = errors.New("earlier starts wait for the runner")

// IsBehind reports whether a start was refused because it is not its turn.
func IsBehind(err error) bool { return errors.Is(err, errBehind) }

// Behind refuses a start whose turn has not come. why is the refusal that names the limit, or nil.
func Behind(why error) error {
	if why != nil {
		return rewrite(why).Because(errBehind)
	}
	e := problem.Limit("", "the runner's capacity, for which earlier starts wait", "wait, stop some, or use another runner")
	e.Message = errBehind.Error()
	return e.Retry().Because(errBehind)
}

// rewrite returns an error of the coordinator or of a runner, with the same text, in a form that can be changed.
func rewrite(err error) *problem.Error {
	if own, ok := errors.AsType[*problem.Error](err); ok {
		e := *own
		return &e
	}
	p := problem.Of(err)
	message := strings.TrimSuffix(messageOf(err), "; "+p.GetRemedy())
	return &problem.Error{Code: connect.CodeOf(err), Reason: p.GetReason(), Field: p.GetField(), Limit: p.GetLimit(), Remedy: p.GetRemedy(),
		Retryable: p.GetRetryable(), Message: strings.TrimPrefix(message, p.GetField()+": ")}
}

// clip limits the text of an error that a ticket keeps, which can quote the request.
func clip(err error) error {
	if len(err.Error()) <= input.MaxDetail {
		return err
	}
	e := rewrite(err)
	e.Message = strings.Clone(input.Clip(e.Message, input.MaxDetail))
	return e
}

func messageOf(err error) string {
	wire, _ := errors.AsType[*connect.Error](problem.Connect(err))
	return wire.Message()
}

// refusal ends a call that has waited. err is that of its last attempt.
func (c *Call) refusal(err error) error {
	wait := &skerryv1.CapacityWait{Ticket: c.ticket.ID, Lacks: problem.Of(err).GetWait().GetLacks()}
	c.tenure.step(func(*startqueue.Queue) {
		var position int
		position, err = c.turns.placeOf(c.ticket, err)
		wait.Position = uint32(position)
	})
	e := rewrite(c.need.reason(err))
	e.Wait = wait
	return e
}
