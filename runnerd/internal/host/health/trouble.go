package health

import "time"

// TroubleSince returns how the disk has failed or was full since a time, or "". Running work is marked by then.
func (d *Disk) TroubleSince(t time.Time) string {
	if d == nil {
		return ""
	}
	switch why := d.Problem(); why {
	case "":
		d.lookAtSpace()
	case diskHung:
	default:
		d.note(why)
		return why
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last.Seen.Before(t) {
		return ""
	}
	return d.last.Detail
}

// Trouble is a failure or a lack of space, with the time when it was last seen.
type Trouble struct {
	Detail string    `json:"detail"`
	Seen   time.Time `json:"seen"`
	// Settled is set once the marks of the work that it hit are in the journal.
	Settled bool `json:"settled,omitempty"`
}

// Settle does nothing if there is a later trouble.
func (d *Disk) Settle(t Trouble) {
	d.update(func() { d.last.Settled = d.last.Settled || d.last == t })
}

// UnsettledSince is TroubleSince for work that a new daemon finds without a mark.
func (d *Disk) UnsettledSince(t time.Time) string {
	trouble := d.TroubleSince(t)
	if trouble == Full && d.LastTrouble().Settled {
		return "" // it was spared
	}
	return trouble
}

// LastTrouble returns the zero value if there was none.
func (d *Disk) LastTrouble() Trouble {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.last
}

// SetLastTrouble takes one that no probe of this daemon has seen.
func (d *Disk) SetLastTrouble(t Trouble) { d.update(func() { d.last = t }) }

// StallSince describes a stall that was seen since a time, or returns "".
func (d *Disk) StallSince(t time.Time) string {
	if d == nil {
		return ""
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.problem != diskHung && !d.stalled.After(t) {
		return ""
	}
	return diskHung
}

// LastingProblem is Problem for decisions that cannot be undone.
func (d *Disk) LastingProblem() string {
	if d == nil {
		return ""
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if span := d.lastFailed.Sub(d.firstFailed); span < lastingErrors || d.problem == diskHung && span < lastingStall {
		return ""
	}
	return d.problem
}
