package live

import (
	"cmp"
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Queue is the ordinary Gate. It waits for the workspace, then for the image and devices, and
// then for a slot, so that a waiting execution holds nothing that others could use.
type Queue struct {
	x        *Execution
	slots    *Slots
	launcher Launcher
	step     func(string)
	hasSlot  bool
}

// NewQueue returns x's gate. step is called where tests crash the daemon.
func NewQueue(x *Execution, slots *Slots, launcher Launcher, step func(string)) *Queue {
	return &Queue{x: x, slots: slots, launcher: launcher, step: step}
}

// Position implements Gate.
func (q *Queue) Position() int {
	if devices, ok := q.launcher.(DeviceQueue); ok {
		return cmp.Or(devices.DevicePosition(q.x.ID), q.slots.position(q.x))
	}
	return q.slots.position(q.x)
}

// Enqueue implements Gate.
func (q *Queue) Enqueue(recovered bool) error {
	ticket, err := q.x.Workspace.Enqueue(workspace.Claim{Access: workspace.AccessOf(q.x.Launch.Concurrent), Owner: "execution " + q.x.ID, Force: recovered})
	if err != nil {
		return err
	}
	q.Use(ticket)
	return nil
}

// Use is Enqueue with a given ticket. An execution that already runs gets its slot back.
func (q *Queue) Use(ticket *workspace.Ticket) {
	q.x.Ticket = ticket
	if q.x.Started() {
		q.slots.occupy(q.x)
		q.hasSlot = true
	}
}

// Enter implements Gate.
func (*Queue) Enter() {}

// Wait implements Gate.
func (q *Queue) Wait(ctx context.Context) bool {
	if q.x.Started() { // a cancellation reaches its supervisor instead
		q.showDevices()
		return q.x.Ticket.Wait(ctx) == nil
	}
	if !q.AwaitWorkspace(ctx) {
		return false
	}
	if l := &q.x.Launch; l.Devices != nil || l.Image != "" {
		q.Acquire(ctx)
	}
	return q.AwaitSlot(ctx)
}

// AwaitWorkspace is the first part of Wait.
func (q *Queue) AwaitWorkspace(ctx context.Context) bool {
	select {
	case <-q.x.Ticket.Admitted():
		return !q.x.Fenced() // it may have been accepted just before the fence
	case <-q.x.Process.Stopping():
	case <-ctx.Done():
	}
	return false
}

// Acquire is the second part of Wait. A failure sets the execution's Refused.
func (q *Queue) Acquire(ctx context.Context) {
	ctx, cancel := q.x.Process.UntilStopped(ctx)
	defer cancel()
	err := q.launcher.Acquire(ctx, q.x.Snapshot(), q.x.Launch)
	if err != nil && ctx.Err() == nil {
		q.x.Refused = err
	}
	q.step("devices held")
	q.showDevices()
}

func (q *Queue) showDevices() {
	held := q.launcher.Held(q.x.ID)
	q.x.Update(func(r *skerryv1.Execution) { r.Devices = held })
}

// AwaitSlot is the last part of Wait.
func (q *Queue) AwaitSlot(ctx context.Context) bool {
	q.hasSlot = q.slots.admit(ctx, q.x)
	return q.hasSlot
}

// FreeSlot returns the slot, if the execution has one.
func (q *Queue) FreeSlot() {
	if q.hasSlot {
		q.slots.release(q.x)
		q.hasSlot = false
	}
}

// Leave implements Gate.
func (*Queue) Leave(supervisor.Exit) bool { return true }

// Close implements Gate.
func (q *Queue) Close() {
	q.FreeSlot()
	q.x.Ticket.Release()
}
