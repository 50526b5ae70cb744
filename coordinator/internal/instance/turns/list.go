package turns

import (
	"cmp"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/instance/startqueue"
	"skerry.internal/internal/telemetry/waitreason"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// row has the starts of one need, or one interrupted start.
type row struct {
	need            *Need
	agent           string
	refusal         error
	since           time.Time
	count, position uint32
}

// rows gives each need the refusal of its oldest start, because those behind it have not asked a runner.
func (t *Turns) rows() (rows []row) {
	t.tenure.Load().step(func(q *startqueue.Queue) {
		oldest, counts, now := map[*startqueue.Need]*startqueue.Ticket{}, map[*startqueue.Need]uint32{}, time.Now()
		for ticket := range q.Tickets() {
			if ticket.Interrupted(now) {
				rows = append(rows, interruptedRow(ticket))
			}
			if n := ticket.Need(); ticket.Waits(now) {
				if counts[n]++; oldest[n] == nil || ticket.Since.Before(oldest[n].Since) {
					oldest[n] = ticket
				}
			}
		}
		for n, ticket := range oldest {
			position, refusal := t.placeOf(ticket, statusOf(ticket).refusal)
			rows = append(rows, row{needOf(n), ticket.Agent, refusal, ticket.Since, counts[n], uint32(position)})
		}
	})
	for i, r := range rows {
		rows[i].refusal = r.need.reason(r.refusal)
	}
	return rows
}

// placeOf returns a ticket's position, and what it waits for after a refusal. It needs the tenure's lock.
func (t *Turns) placeOf(ticket *startqueue.Ticket, refusal error) (position int, reason error) {
	if need := needOf(ticket.Need()).chips(); need != nil {
		return t.describeChips(ticket, need)
	}
	return ticket.Position(), refusal
}

// interruptedRow has no position, because the start does not contend.
func interruptedRow(ticket *startqueue.Ticket) row {
	s := statusOf(ticket)
	need := &Need{Scope: s.scope, Wants: cmp.Or(s.wants, "a runner")}
	return row{need: need, agent: ticket.Agent, refusal: s.refusal, since: ticket.Since, count: 1}
}

// List merges an agent's starts that want the same and have the same reason.
func (t *Turns) List(visible func(agent string, scope []string) bool) (all []*skerryv1.WaitingStart) {
	merged := map[[3]string]*skerryv1.WaitingStart{}
	for _, r := range t.rows() {
		if !visible(r.agent, r.need.Scope) {
			continue
		}
		key := [3]string{r.agent, r.need.Wants, describe(r.refusal)}
		w := merged[key]
		if w == nil {
			w = &skerryv1.WaitingStart{Agent: r.agent, Kind: "instance", Wants: key[1], WaitingFor: key[2]}
			merged[key], all = w, append(all, w)
		}
		if w.Since == nil || r.since.Before(w.Since.AsTime()) {
			w.Since, w.Position = timestamppb.New(r.since), r.position
		}
		w.Count += r.count
	}
	return all
}

func describe(err error) string {
	message := input.Clip(strings.TrimSuffix(messageOf(err), "; "+problem.Of(err).GetRemedy()), input.MaxDetail)
	if IsFull(err) && waitreason.Of(err) == "" {
		return "capacity: " + message
	}
	return strings.TrimPrefix(message, "the instance waits for ")
}

// WaitReasons returns a reason for each start that no runner has accepted yet.
func (t *Turns) WaitReasons() (reasons []waitreason.Reason) {
	for _, r := range t.rows() {
		label := cmp.Or(waitreason.Of(r.refusal), waitreason.Pilot)
		if IsFull(r.refusal) && label != waitreason.Devices {
			label = waitreason.RunnersFull
		} else if runnersAway(r.refusal) {
			label = waitreason.RunnerDown
		}
		for range r.count {
			reasons = append(reasons, label)
		}
	}
	return reasons
}
