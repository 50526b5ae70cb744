package turns

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"skerry.internal/coordinator/internal/fleet/schedule"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/internal/instance/startqueue"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/telemetry/waitreason"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxChipStarts limits the starts of one need that the scheduler sees. The others follow them anyway.
	maxChipStarts = 64
	// grantLife is how long a start has to use the chips that it was granted. Others pass it afterwards, until it calls again.
	grantLife = schedule.PromiseLife - time.Second
)

// ChipNeed is the part of a need that the scheduler serves.
type ChipNeed struct {
	Count uint32
	// Runners returns those that could take a start if they had the chips free.
	Runners func() []string

	// surveyed is the last result of Runners. The tenure's lock guards it.
	surveyed []string
}

// chipWait is a start's place in the scheduler's order. The tenure's lock guards it.
type chipWait struct {
	id      string
	granted time.Time
	// declined has when each runner last failed to take the start, although it had the chips.
	declined map[string]time.Time
}

// chipsOf gives a start its id for the scheduler. It needs the tenure's lock.
func (t *Turns) chipsOf(r *record) *chipWait {
	if r.chips == nil {
		r.chips = &chipWait{id: "start " + strconv.FormatUint(t.chipStarts.Add(1), 10), declined: map[string]time.Time{}}
	}
	return r.chips
}

func (t *Turns) wakeChips() { signal(t.chipsChanged) }

// RunChips is a leader's task. It keeps the scheduler's requests equal to the starts that wait for chips, and wakes those with a grant.
func (t *Turns) RunChips(ctx context.Context) {
	for ctx.Err() == nil {
		var again <-chan time.Time
		if t.syncChips() { // leases end without an event
			again = time.After(surveyEvery)
		}
		select {
		case <-ctx.Done():
		case <-t.chipsChanged:
		case <-again:
		}
	}
}

// syncChips reports whether any start waits for chips.
func (t *Turns) syncChips() (waits bool) {
	var requests []*schedule.Request
	t.tenure.Load().step(func(q *startqueue.Queue) {
		for n := range q.Needs() {
			need := needOf(n).chips()
			if need == nil {
				continue
			}
			waits = true
			tickets := n.Contenders()
			for _, ticket := range tickets[:min(len(tickets), maxChipStarts)] {
				if r := t.requestOf(ticket, need); r != nil {
					requests = append(requests, r)
				}
			}
		}
	})
	slices.SortFunc(requests, func(a, b *schedule.Request) int { return cmp.Compare(a.ID, b.ID) })
	t.chips.Set(requests)
	return waits
}

// requestOf wakes a start that has a grant. It returns nil for one that has not used its grant in time.
func (t *Turns) requestOf(ticket *startqueue.Ticket, need *ChipNeed) *schedule.Request {
	r, ok := ticket.Owner.(*record)
	if !ok || len(need.surveyed) == 0 {
		return nil
	}
	wait := t.chipsOf(r)
	if wait.granted.IsZero() && t.chips.Decision(wait.id).Runners != nil {
		wait.granted = time.Now()
		ticket.Retry()
	}
	if !wait.granted.IsZero() && time.Since(wait.granted) > grantLife {
		return nil
	}
	request := t.chips.RequestOf(&skerryv1.Held{Id: wait.id, Agent: ticket.Agent, Npus: need.Count}, ticket.Since, need.surveyed[0])
	request.Limit = 0 // an instance's timeout can be renewed
	request.Runners = [][]string{slices.DeleteFunc(slices.Clone(need.surveyed), func(name string) bool {
		return time.Since(wait.declined[name]) < schedule.PromiseLife
	})}
	return request
}

func (n *Need) chips() *ChipNeed {
	if n == nil {
		return nil
	}
	return n.Chips
}

// describeChips returns the position and the reason of a start that waits for chips. It needs the tenure's lock.
func (t *Turns) describeChips(ticket *startqueue.Ticket, need *ChipNeed) (position int, reason error) {
	var d schedule.Decision
	if r, ok := ticket.Owner.(*record); ok {
		d = t.chips.Decision(t.chipsOf(r).id)
	}
	return d.Position, LacksChips(scheduler.Describe(d, need.Count, 1, need.surveyed))
}

// LacksChips is the refusal of a start that waits for what a text describes.
func LacksChips(text string) error {
	e := problem.Limit("", "the chips that are free", "wait, or stop what holds them")
	e.Message, e.Wait = "the instance waits for "+text, &skerryv1.CapacityWait{Lacks: instancerecord.LacksChips}
	return e.Retry().Because(errors.Join(errBehind, waitreason.Devices.Cause()))
}

// TakeChips asks the scheduler for a runner's chips. done is nil if the start must wait for them. Otherwise
// the caller passes it whether the runner has taken the start.
func (c *Call) TakeChips(runner string, count, free uint32) (done func(started bool)) {
	var wait *chipWait
	var since time.Time
	c.tenure.step(func(*startqueue.Queue) { wait, since = c.turns.chipsOf(c.record), c.ticket.Since })
	chips, id := c.turns.chips, wait.id
	granted := chips.Decision(id).Runners
	switch {
	case granted != nil && granted[0] == runner && chips.Take(id).Runners != nil:
	case granted != nil || free < count:
		return nil
	default:
		r := chips.RequestOf(&skerryv1.Held{Agent: c.ticket.Agent, Npus: count}, since, runner)
		r.Limit, r.Runners = 0, [][]string{{runner}}
		if id = chips.Admit(*r); id == "" {
			return nil
		}
	}
	return func(started bool) {
		if !started {
			c.tenure.step(func(*startqueue.Queue) { wait.declined[runner] = time.Now() })
			chips.Withdraw(id)
		}
		c.turns.wakeChips()
	}
}
