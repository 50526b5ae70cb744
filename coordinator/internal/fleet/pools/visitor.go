package pools

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/schedule"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/telemetry/waitreason"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// visitor runs the held commands of permanent runners, and moves their workspaces. Its methods need mu, except its jobs.
type visitor struct {
	store      statestore.Store
	links      links.Directory
	workspaces workspaces
	queue      *queue
	jobs       *jobs
	dispatcher *dispatcher
	finder     *finder
	chips      *scheduler.Source

	stays map[string]*stay // by workspace
	// unread has the runners whose held executions are not in the mirror yet.
	unread map[string]bool
}

// visitLine is the unfinished held work of one workspace.
type visitLine struct {
	ws   *raftlogv1.Workspace
	stay *stay
	// waiting is in order. blocked says that nothing may be sent before the next round.
	waiting []*entry
	blocked bool
	// running says that its runner has an execution whose record is not at home yet.
	running bool
	// onlyRecordsLeft says that all such executions have ended, and that their records are being copied.
	onlyRecordsLeft bool
	// migrates is the result of awaitsMigration.
	migrates bool
}

// round starts what is due, and reports whether any workspace waits or visits.
func (v *visitor) round(ctx context.Context, view state.Reader) bool {
	v.readNew(ctx)
	v.checkUnlisted(ctx, view)
	lines := v.lines(ctx, view)
	var requests []*schedule.Request
	for _, id := range slices.Sorted(maps.Keys(lines)) {
		requests = append(requests, v.serve(ctx, view, lines[id])...)
	}
	v.chips.Set(requests)
	for id, s := range v.stays {
		if lines[id] == nil && s.recalls == 0 && s.copying == "" && !v.jobs.active(id) {
			s.setUse(nil)
			delete(v.stays, id)
		}
	}
	// The entries of a deleted workspace have no stay, but their failed jobs must be repeated too.
	return len(v.stays)+len(v.unread)+len(v.queue.entries)+len(v.queue.unlisted) > 0
}

func (v *visitor) readNew(ctx context.Context) {
	for name := range v.unread {
		if l := v.links.Get(name); l == nil || v.queue.loaded[name] == l {
			delete(v.unread, name)
			continue
		}
		v.jobs.start(ctx, "load "+name, func() error {
			_, err := v.queue.open(ctx, name)
			return err
		})
	}
}

// lines sorts the entries by workspace, and starts the jobs of those that no longer wait.
func (v *visitor) lines(ctx context.Context, view state.Reader) map[string]*visitLine {
	lines := map[string]*visitLine{}
	lineOf := func(ws *raftlogv1.Workspace) *visitLine {
		if lines[ws.GetId()] == nil {
			s := v.stayOf(ws)
			s.execution = ""
			lines[ws.GetId()] = &visitLine{ws: ws, stay: s, onlyRecordsLeft: true}
		}
		return lines[ws.GetId()]
	}
	for _, ws := range view.Visitors() {
		home := v.links.Get(ws.GetVisitHome())
		lineOf(ws).blocked = home != nil && v.queue.loaded[home.Name] != home
	}
	for _, e := range v.queue.sorted() {
		if view.PoolRunner(e.storage) {
			continue
		}
		l := lineOf(view.Workspace(e.GetWorkspace()))
		e.parked = true
		switch why := revoked(view, e, v.store.Now()); {
		case e.phase == changing:
			l.blocked = true
		case e.phase != waiting:
			v.follow(ctx, view, e)
			if e.pilot == l.ws.GetRunner() {
				l.addSent(e, v.jobs.active(e.GetId()))
			}
		case why != "":
			v.jobs.start(ctx, e.GetId(), func() error { _, err := v.queue.cancel(ctx, e, ending.Requested, why); return err })
		default:
			l.waiting = append(l.waiting, e)
		}
	}
	delete(lines, "") // a deleted workspace
	for _, l := range lines {
		l.migrates = v.awaitsMigration(view, l)
	}
	return lines
}

// addSent notes an execution that the workspace's runner may have. followed is false during the pause after a failure of its job.
func (l *visitLine) addSent(e *entry, followed bool) {
	l.running = true
	l.blocked = l.blocked || e.phase == unverified
	ended := e.finished || l.stay.use.GetIdle()
	l.onlyRecordsLeft = l.onlyRecordsLeft && ended && followed
	if !ended {
		l.stay.execution = cmp.Or(l.stay.execution, e.GetId())
	}
}

// serve takes a workspace's next step, and returns its requests for chips.
func (v *visitor) serve(ctx context.Context, view state.Reader, l *visitLine) []*schedule.Request {
	moving := v.jobs.active(l.ws.GetId())
	if !moving && routing.Usable(l.ws) == nil {
		v.watchUse(ctx, l.ws, l.stay)
	}
	returning := !moving && !l.blocked && v.goHome(ctx, view, l)
	obstacle := v.obstacle(l)
	if returning {
		obstacle = cmp.Or(obstacle, wait{waitreason.Workspace, "its workspace to return to " + l.ws.GetVisitHome()})
	}
	if obstacle.text != "" || moving || l.blocked || l.stay.use == nil {
		for _, e := range l.waiting {
			e.obstacle = cmp.Or(obstacle, e.obstacle)
		}
		return nil
	}
	return v.serveWaiting(ctx, view, l)
}

// serveWaiting offers a workspace's commands in their order. Only the first that can run may move the workspace, and only one is sent in a round.
func (v *visitor) serveWaiting(ctx context.Context, view state.Reader, l *visitLine) (requests []*schedule.Request) {
	s := l.stay
	s.precedence = nil
	holder, first, acted := s.use.GetHolder(), true, false
	for at, e := range l.waiting {
		r := v.chips.RequestOf(e.Held, acceptedAt(e), state.HomeOf(l.ws))
		lacksImage := v.imageIsLate(l.ws, e)
		switch {
		case holder != "" && !e.GetConcurrent():
			e.obstacle = wait{waitreason.Workspace, "execution " + holder + ", which holds the workspace; to run beside it, cancel the queued command and repeat it with concurrent"}
		case lacksImage:
			e.obstacle = e.imageWait()
		case s.precedence.holdsBack(e.Held, r):
			e.obstacle = s.precedence.describe()
		default:
			hasRunners := v.offer(ctx, view, l, e, r, first)
			if s.precedence == nil {
				s.precedence = v.precedenceOf(l, e, r)
			}
			if hasRunners && !acted && v.begin(ctx, l, e, r) {
				acted = true
				continue
			}
			first = false
		}
		if holder == "" && !e.GetConcurrent() {
			holder = e.GetId()
		}
		e.position = at + int(count(s.use.GetHolder() != "")) // in its workspace's queue, as on a runner
		if e.GetNpus() > 0 && !lacksImage {
			e.position = v.chips.Decision(e.GetId()).Position
			requests = append(requests, r)
		}
	}
	return requests
}

// obstacle says why a workspace can take no command now, or returns the zero value.
func (v *visitor) obstacle(l *visitLine) wait {
	ws := l.ws
	switch {
	case ws.GetLost():
		return wait{waitreason.Workspace, "its workspace, which is lost"}
	case ws.GetRestore() != nil:
		return wait{waitreason.Workspace, strings.TrimSuffix("its workspace to arrive on "+ws.GetRunner()+": "+ws.GetHead().GetDetail(), ": ")}
	}
	needed := []string{ws.GetRunner(), state.HomeOf(ws)}
	for _, e := range l.waiting {
		needed = append(needed, e.storage)
	}
	for _, name := range needed {
		if v.links.Open(name) == nil {
			return wait{waitreason.RunnerDown, "runner " + name + ", which is not connected"}
		}
	}
	return wait{}
}

// mayHold reports whether a permanent runner may have the leader run a request. The request comes from
// that runner, so it can act only for an agent whose workspace is or was at home there.
func mayHold(view state.Reader, e *entry, ws *raftlogv1.Workspace) bool {
	formerHome := func(b *raftlogv1.Branch) bool { return b.GetRunner() == e.storage && !b.GetCopy() }
	home := state.HomeOf(ws) == e.storage || slices.ContainsFunc(view.BranchesOfWorkspace(ws.GetId()), formerHome)
	token := view.Token(e.GetTokenId())
	return home && ws.GetAgent() == e.GetAgent() && (token == nil || token.GetSubject() == e.GetAgent())
}
