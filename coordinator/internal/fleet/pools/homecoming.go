package pools

import (
	"context"
	"fmt"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// goHome ends a visit that has no further use. It reports whether it is doing so, and needs mu.
func (v *visitor) goHome(ctx context.Context, view state.Reader, l *visitLine) bool {
	ws, s, home := l.ws, l.stay, l.ws.GetVisitHome()
	if home == "" || v.links.Open(home) == nil {
		return false
	}
	if err := s.failure(home); err != nil {
		v.reportNoRoom(ctx, ws, s, err)
		return false
	}
	there := v.links.Get(ws.GetRunner())
	switch {
	case ws.GetLost():
		return view.Runner(ws.GetRunner()) == nil && v.jobs.start(ctx, ws.GetId(), func() error { return v.workspaces.Recover(ctx, ws, home) }) != nil
	case ws.GetRestore() != nil:
		stuck := view.Runner(ws.GetRunner()).GetState() != skerryv1.RunnerUp || s.failure(ws.GetRunner()) != nil || ws.GetHead().GetDetail() != ""
		return stuck && ws.GetRestore().GetVisit() && v.jobs.start(ctx, ws.GetId(), func() error { return v.move(ctx, ws, s, home) }) != nil
	case there == nil:
		return false
	case l.running:
		// A command that starts before the last record is at home would find the workspace in use, and stay.
		return l.onlyRecordsLeft && v.startsAtHome(view, l)
	case v.anchor(ws, s) != "":
		return false
	}
	schedule := links.Schedule(view.Runner(ws.GetRunner()), there)
	drains := schedule != "" && schedule != skerryv1.RunnerCordoned
	wanted := s.recalls > 0 || l.migrates || drains || v.startsAtHome(view, l)
	lingers := time.Since(s.idleSince) < linger && !v.finder.placer.TestVisits.Return()
	stillUseful := len(l.waiting) > 0 || lingers
	if stillUseful && !wanted {
		return false
	}
	if !s.ready(home) {
		v.copyAhead(ctx, ws, s, home)
		return wanted
	}
	return v.jobs.start(ctx, ws.GetId(), func() error { return v.move(ctx, ws, s, home) }) != nil
}

// startsAtHome reports whether a visitor in which nothing runs should return before its waiting commands start.
// A background or concurrent command may run for long, and would keep the workspace away although nothing needs the visit.
func (v *visitor) startsAtHome(view state.Reader, l *visitLine) bool {
	preferred := v.finder.placer.TestVisits.Runner() == l.ws.GetRunner()
	if preferred || l.stay.inUse || closedByDrain(view.Runner(l.ws.GetVisitHome()), v.store.Now()) {
		return false
	}
	lasting := func(e *entry) bool { return !e.foreground || e.GetConcurrent() }
	usesVisit := func(e *entry) bool { return e.GetNpus() > 0 || !v.recentChoices(l.ws, e).home }
	return slices.ContainsFunc(l.waiting, lasting) && !slices.ContainsFunc(l.waiting, usesVisit)
}

// reportNoRoom notifies an agent if a return has failed for lack of disk space. Each leader does that once in a visit.
func (v *visitor) reportNoRoom(ctx context.Context, ws *raftlogv1.Workspace, s *stay, failure error) {
	if !lacksRoom(failure) || s.reportedEpoch == ws.GetEpoch() {
		return
	}
	text := fmt.Sprintf("workspace %s stays on runner %s, and runner %s has no current copy of it: %s",
		ws.GetId(), ws.GetRunner(), ws.GetVisitHome(), describeError(failure))
	notice := &raftlogv1.InboxEntry{Agent: ws.GetAgent(), Kind: state.EntryWorkspaceAway, Id: ws.GetId(), Text: text}
	v.jobs.start(ctx, "notify "+ws.GetId(), func() error {
		err := statestore.PostNotice(ctx, v.store, notice)
		if err == nil {
			v.queue.mu.update(func() { s.reportedEpoch = ws.GetEpoch() })
		}
		return err
	})
}
