package startqueue

import "time"

const (
	// Lease is how long a start waits after its client's last call or watch. A released listener calls every 5 seconds.
	Lease = 7 * time.Second
	// trialTime is how long a ticket contends under a lease that its client has not renewed yet.
	trialTime = 500 * time.Millisecond
)

// attended reports whether a call or a watch of the ticket is in flight.
func (t *Ticket) attended() bool { return t.inCall || t.watch != nil && !t.watch.ended }

func (t *Ticket) leased(now time.Time) bool { return t.attended() || now.Before(t.leaseEnd) }

// present reports whether the queue keeps the ticket's turn for it.
func (t *Ticket) present() bool { return t.attended() || t.q.now.Before(t.contendUntil()) }

func (t *Ticket) contendUntil() time.Time {
	switch {
	case t.renewed:
		return t.leaseEnd
	case t.ID == 0: // its client cannot watch it
		return time.Time{}
	}
	return t.leaseEnd.Add(trialTime - Lease)
}

// grant begins a lease. Unless its client returns, the ticket is forgotten after life.
func (t *Ticket) grant(lease, life time.Duration) {
	t.leaseEnd, t.forgetAt = t.q.now.Add(lease), t.q.now.Add(life)
	t.refresh()
}

// refresh applies the ticket's lease, and repeats itself when time next changes the result.
func (t *Ticket) refresh() {
	if !t.line.all[t] {
		return
	}
	present := t.present()
	if !present {
		t.lapse()
		t.q.arrive(t)
	}
	t.setContends(present && t.need != nil && !t.missedOffer)
	switch {
	case t.attended():
	case present:
		t.refreshAt(t.contendUntil())
	case t.q.now.Before(t.forgetAt):
		t.refreshAt(t.forgetAt)
	default:
		t.remove()
	}
}

func (t *Ticket) refreshAt(when time.Time) {
	if t.nextRefresh.After(t.q.now) && !t.nextRefresh.After(when) {
		return
	}
	t.nextRefresh = when
	t.q.at(when, t.refresh)
}
