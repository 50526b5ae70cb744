package turns

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"skerry.internal/coordinator/internal/access/audit"
	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/instance/startqueue"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
)

const (
	// A start is remembered after its call for placeLife. Its demand for a pilot lasts for pilotLife, because an agent
	// may do other work until that is up.
	placeLife, pilotLife = time.Minute, 10 * time.Minute
	// CallPatience is how long others wait for a call to a runner.
	CallPatience = 10 * time.Second
	// WorkPatience is how long they wait for a copy or a boot.
	WorkPatience = 500 * time.Millisecond
)

// Size is what a runner's admission depends on.
type Size = startqueue.Size

// Start identifies a start.
type Start struct {
	// Name is the same in each of its calls. If it is "", a call continues a recent start with the same Alike.
	Name  string
	Alike []byte
	// Attended says that its client calls for as long as it waits.
	Attended bool
}

// record is what a ticket's calls share. The tenure's lock guards it.
type record struct {
	wake    chan struct{}
	began   time.Time
	pull    time.Duration
	checked bool
	// chips is nil until it asks for some.
	chips *chipWait
	status
}

// status is what the list says about a start.
type status struct {
	refusal error
	// wants is that of its last need, or "" if it has waited only under another leader.
	wants string
	// scope is that of the token whose call was last interrupted.
	scope []string
}

// Call is one call of a start. Only one goroutine uses it.
type Call struct {
	turns    *Turns
	tenure   *tenure
	ticket   *startqueue.Ticket
	record   *record
	attended bool
	// size is that of its last question, and need what it waits for since its last attempt, or nil.
	size Size
	need *Need
}

func hash(data []byte) uint64 {
	if len(data) == 0 {
		return 0
	}
	sum := sha256.Sum256(data)
	return max(binary.BigEndian.Uint64(sum[:]), 1)
}

// Do calls attempt, and again each time that it is the start's turn, while that ends in Wait and until has not passed.
func (t *Turns) Do(ctx context.Context, s Start, until time.Time, attempt func(*Call) error) error {
	c, repeated := t.enter(auth.Caller(ctx).Subject, s)
	record := func() {}
	if repeated {
		record = audit.Unchanged(ctx)
	}
	var err error
	defer func() { c.leave(ctx, err) }()
	for last := false; ; {
		c.need = nil
		if err = attempt(c); !MustWait(err) {
			record()
		}
		if c.need == nil {
			return err
		}
		if last || !c.sleep(ctx, until) {
			return c.refusal(err)
		}
		last = !time.Now().Before(until)
	}
}

// Failed takes the result of a call that has ended before Do, and returns it. If a runner was unreachable, the start keeps its turn.
func (t *Turns) Failed(ctx context.Context, s Start, err error) error {
	if runnersAway(err) {
		c, _ := t.enter(auth.Caller(ctx).Subject, s)
		c.leave(ctx, err)
	}
	return err
}

func (t *Turns) enter(agent string, s Start) (c *Call, repeated bool) {
	start := startOf(t.store.Read(), agent, hash([]byte(s.Name)))
	start.Alike = hash(s.Alike)
	c = &Call{turns: t, tenure: t.tenure.Load(), attended: s.Attended}
	c.tenure.step(func(q *startqueue.Queue) {
		c.ticket = q.Enter(start)
		c.record, repeated = c.ticket.Owner.(*record)
		if !repeated || start.ID == 0 { // only a key shows that it is the same start
			c.record = &record{wake: make(chan struct{}, 1), began: time.Now(), checked: repeated, status: statusOf(c.ticket)}
			c.ticket.Owner = c.record
		}
	})
	return c, repeated
}

func startOf(view state.Reader, agent string, id uint64) startqueue.Start {
	return startqueue.Start{Agent: agent, Family: view.Root(agent), Project: view.Agent(agent).GetProject(), ID: id}
}

func statusOf(t *startqueue.Ticket) status {
	if r, ok := t.Owner.(*record); ok {
		return r.status
	}
	return status{}
}

func (c *Call) leave(ctx context.Context, err error) {
	c.tenure.step(func(*startqueue.Queue) {
		life := placeLife
		switch {
		case !problem.Of(err).GetRetryable() && ctx.Err() == nil, err == nil, c.ticket.ID|c.ticket.Alike == 0 && !c.need.summons():
			life = 0
		case c.need == nil && runnersAway(err):
			c.ticket.Interrupt()
			c.record.refusal, c.record.scope = clip(err), auth.Caller(ctx).Runners
		case c.need == nil:
			c.ticket.Pause()
		case c.attended || c.ticket.Watcher() != nil:
			life = startqueue.Lease
		case c.need.summons():
			life = pilotLife
		}
		c.ticket.Leave(life, ctx.Err() != nil)
	})
}

// sleep reports whether the start is due.
func (c *Call) sleep(ctx context.Context, until time.Time) bool {
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	for {
		var due bool
		c.tenure.step(func(*startqueue.Queue) { due = c.ticket.Due() })
		if due {
			return ctx.Err() == nil
		}
		select {
		case <-c.record.wake:
		case <-timer.C:
			return false
		case <-ctx.Done():
			return false
		case <-c.tenure.ended:
			return false
		}
	}
}

// Since is the start's first call.
func (c *Call) Since() (since time.Time) {
	c.tenure.step(func(*startqueue.Queue) { since = c.ticket.Since })
	return since
}

// HasKey reports whether the start has the same name in each of its calls.
func (c *Call) HasKey() bool { return c.ticket.ID != 0 }

// HasWaited reports whether the start has waited for capacity under this leader.
func (c *Call) HasWaited() (waited bool) {
	c.tenure.step(func(*startqueue.Queue) { waited = c.record.wants != "" })
	return waited
}

// Waits returns the start's waits so far. All time under earlier leaders counts as time in the queue.
func (c *Call) Waits() instancerecord.Waits {
	began := c.record.began
	if c.ticket.ID != 0 {
		began = c.Since()
	}
	return instancerecord.Waits{Queue: time.Since(began) - c.record.pull, Pull: c.record.pull}
}

// NotePull adds to the time that the start has waited for its image.
func (c *Call) NotePull(d time.Duration) { c.record.pull += d }

// Checked reports whether a runner has found nothing wrong with the request, although the start has to wait.
func (c *Call) Checked() bool { return c.record.checked }

// SetChecked makes Checked true for the start's further calls.
func (c *Call) SetChecked() { c.record.checked = true }

// Offer returns the runner at which it is the start's turn, or "".
func (c *Call) Offer() (runner string) {
	c.tenure.step(func(*startqueue.Queue) { runner = c.ticket.Offer() })
	return runner
}

// Ask returns an error unless the start may use a runner now. Others that wait for it get their turn after patience.
func (c *Call) Ask(runner string, size Size, patience time.Duration) error {
	if may, why := c.ask(runner, size, patience); !may {
		return Behind(why)
	}
	return nil
}

// May is Ask without the cost of an error.
func (c *Call) May(runner string, size Size) bool {
	may, _ := c.ask(runner, size, WorkPatience)
	return may
}

func (c *Call) ask(runner string, size Size, patience time.Duration) (may bool, why error) {
	c.tenure.compare(runner)
	c.size = size
	c.tenure.step(func(*startqueue.Queue) {
		may, why = c.ticket.Ask(runner, size, patience)
		if why == nil && IsFull(c.record.refusal) { // it keeps its reason during another start's turn
			why = c.record.refusal
		}
	})
	return may, why
}

// Started records that a runner has taken the start.
func (c *Call) Started(runner string) {
	c.tenure.step(func(*startqueue.Queue) { c.ticket.Started(runner) })
}

// Refused records that a runner has no capacity for the start.
func (c *Call) Refused(runner string, err error) {
	wait := problem.Of(err).GetWait()
	why := startqueue.Refusal{Err: err, Full: wait.GetLacks() == instancerecord.LacksPlaces, Reported: wait.GetLacks() != "", Passed: wait.GetPassed()}
	c.tenure.step(func(*startqueue.Queue) { c.ticket.Refused(runner, why) })
}

// Declined records that a runner cannot take the start for another reason.
func (c *Call) Declined(runner string) {
	c.tenure.step(func(*startqueue.Queue) { c.ticket.Declined(runner) })
}

// Wait ends an attempt that has found no capacity.
func (c *Call) Wait(need *Need, size Size, refusal error) {
	var known bool
	c.tenure.step(func(*startqueue.Queue) { known = c.ticket.FindNeed(need.Key) != nil })
	var runners []string
	if !known {
		runners = need.Runners(nil)
	}
	if need.Chips != nil {
		defer c.turns.wakeChips()
	}
	if need.Chips != nil && !known {
		need.Chips.surveyed = need.Chips.Runners()
	}
	c.tenure.step(func(*startqueue.Queue) {
		n := c.ticket.Wait(need.Key, size)
		if n == nil {
			return
		}
		if n.Owner == nil {
			n.Owner = need
			n.SetRunners(runners)
			signal(c.tenure.needed)
		}
		if c.record.chips != nil {
			c.record.chips.granted = time.Time{}
		}
		c.need = needOf(n)
		c.record.refusal, c.record.wants = clip(refusal), need.Wants
	})
}

// WaitAgain is Wait after an offer, with the same need. It reports false if the start has none.
func (c *Call) WaitAgain(refusal error) bool {
	var need *Need
	c.tenure.step(func(*startqueue.Queue) { need = needOf(c.ticket.Need()) })
	if need != nil {
		c.Wait(need, c.size, refusal)
	}
	return need != nil
}
