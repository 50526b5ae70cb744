package instancestate

import (
	"fmt"
	"strings"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
)

// Chips is the part of a record about the devices that all processes of the instance have.
type Chips struct {
	// Wanted is nil without any.
	Wanted *live.Devices `json:"wanted,omitempty"`
	// Queued is when the latest start was requested. It keeps its place when the daemon restarts.
	Queued time.Time `json:"queued,omitzero"`
}

// requestChips gives each run a lease of its own, because the journal keeps those that have ended.
func (t *transition) requestChips() {
	t.Launch.Devices = nil
	if t.Chips.Wanted == nil || t.Main.FilesOnly {
		return
	}
	if !t.Is(skerryv1.InstanceStarting) {
		t.Chips.Queued = t.now
	}
	t.Launch.Devices = new(*t.Chips.Wanted)
	t.Launch.Devices.Lease = fmt.Sprint(t.Status.Id, "/", t.now.UnixNano())
}

// Lease returns the id of the lease that the instance holds or waits for, or "".
func (r *Record) Lease() string {
	if !r.Live() || r.Launch.Devices == nil {
		return ""
	}
	return r.Launch.Devices.Lease
}

// HolderOf returns the id of a lease's instance or execution.
func HolderOf(lease string) string {
	id, _, _ := strings.Cut(lease, "/")
	return id
}
