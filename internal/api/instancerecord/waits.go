package instancerecord

import (
	"fmt"
	"net/http"
	"time"
)

// waitsHeader has Waits as two numbers of nanoseconds.
const waitsHeader = "Skerry-Start-Waits"

// Waits is how long a start has waited before it reaches its runner.
type Waits struct {
	Queue, Pull time.Duration
	// OnlyCheck says that it still waits. The runner checks the request, and then refuses it.
	OnlyCheck bool
}

// What a runner lacks for an instance; see CapacityWait.
const (
	LacksPlaces = "places"
	LacksShare  = "share"
	LacksMemory = "memory"
	LacksChips  = "chips"
)

// Write sets the header of a coordinator's call.
func (w Waits) Write(h http.Header) {
	h.Set(waitsHeader, fmt.Sprintf("%d %d %t", w.Queue, w.Pull, w.OnlyCheck))
}

// ReadWaits reverses Write.
func ReadWaits(h http.Header) (w Waits) {
	_, _ = fmt.Sscan(h.Get(waitsHeader), &w.Queue, &w.Pull, &w.OnlyCheck) // an older coordinator sends none
	return w
}
