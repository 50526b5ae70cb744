package pools

import (
	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/exec/routing"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// runnerRefusal is a permanent runner's refusal to start a held command.
type runnerRefusal struct {
	runner string
	err    error
}

// triesElsewhere notes a permanent runner's refusal, and reports whether another may be asked.
// The reports do not show all that a runner can lack, such as an image or disk space.
func (d *dispatcher) triesElsewhere(e *entry, ws *raftlogv1.Workspace, refusal error) bool {
	if d.store.Read().PoolRunner(ws.GetRunner()) || routing.FollowsWorkspace(refusal) {
		return false
	}
	d.queue.mu.Lock()
	defer d.queue.mu.Unlock()
	// Neither the number of refusals nor an error of the coordinator, as in the copy of an image, keeps a command from its home.
	mayReturn := ws.GetVisitHome() != "" && e.choices != nil && e.choices.home
	mayVisit := connect.IsWireError(refusal) && len(e.misfits) < maxMisfits
	if !mayReturn && !mayVisit {
		return false
	}
	if e.misfits == nil {
		e.misfits = map[string]bool{}
	}
	e.misfits[ws.GetRunner()] = true
	e.refusals = append(e.refusals, runnerRefusal{ws.GetRunner(), refusal})
	e.choices = nil
	return true
}

// finalRefusal returns the error of a command that no runner is left for: that of its home, or else the last. It may be nil.
func (e *entry) finalRefusal(home string) (err error) {
	for _, r := range e.refusals {
		if r.runner == home {
			return r.err
		}
		err = r.err
	}
	return err
}

// describeRefusals ends the description of a wait with the first runners that have refused the command.
func (e *entry) describeRefusals() (text string) {
	for _, r := range e.refusals[:min(len(e.refusals), maxMisfits)] {
		text += "; runner " + r.runner + " has refused it: " + describeError(r.err)
	}
	return text
}
