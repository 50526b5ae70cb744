package instances

import (
	"slices"

	"skerry.internal/coordinator/state"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// newKeys remembers where this leader has sent the starts whose first call it received, and that have not succeeded yet.
// Only those runners can know such a key, so its repetition need not wait for any other that is unreachable.
// Calls with one key do not overlap. The zero value is ready.
type newKeys struct{ known cache[newKey] }

type newKey struct {
	// leadershipLost is closed when another leader may have received a call with the key.
	leadershipLost <-chan struct{}
	// sentTo has the runners that may have accepted it.
	sentTo []string
}

// begin records that no runner knows a key.
func (k *newKeys) begin(key agentKey, leadershipLost <-chan struct{}) {
	if key.name != "" && len(key.name) <= maxKey {
		k.known.put(key, newKey{leadershipLost: leadershipLost}, doubtLife)
	}
}

// sent records that a runner may have accepted a start with the key.
func (k *newKeys) sent(key agentKey, runner string) {
	entry, ok := k.known.get(key)
	if ok && !slices.Contains(entry.sentTo, runner) {
		entry.sentTo = append(slices.Clip(entry.sentTo), runner)
		k.known.put(key, entry, doubtLife)
	}
}

// end follows each call. It keeps the key for as long as its client repeats a start that fails.
func (k *newKeys) end(key agentKey, started bool) {
	entry, ok := k.known.get(key)
	if ok && !started {
		k.known.put(key, entry, doubtLife)
		return
	}
	k.known.remove(key)
}

// excludes reports whether it is certain that a runner does not know a key.
func (k *newKeys) excludes(view state.Reader, key agentKey, runner string) bool {
	entry, ok := k.known.get(key)
	if !ok {
		return false
	}
	select {
	case <-entry.leadershipLost:
		return false
	default:
	}
	// A runner that leaves can move the instance to any other.
	mayHaveMoved := slices.ContainsFunc(entry.sentTo, func(name string) bool { return isLeaving(view, name) })
	return !mayHaveMoved && !slices.Contains(entry.sentTo, runner)
}

func isLeaving(view state.Reader, runner string) bool {
	r := view.Runner(runner)
	drains := r.GetSchedule() == skerryv1.RunnerDraining || r.GetSchedule() == skerryv1.RunnerDrained
	return r == nil || drains || view.Pilot(runner).GetReason() != ""
}
