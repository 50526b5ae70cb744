package artifact

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// settleEvery is how often a runner that stays linked is asked what it keeps.
	settleEvery = 10 * time.Minute
	// Versions that one command, or one call to a runner, may name.
	artifactBatch = 500
	// Versions that are copied to other runners at once, and looked at in a round.
	artifactsAtOnce = 4
	artifactScan    = 1024
)

// declaring has the ids of versions that runners may keep already and that may yet
// be recorded: nobody else may take them for left over.
type declaring struct {
	mu sync.Mutex
	// true: a call is at work on it; false: the call has ended, and whether the
	// version was recorded is known to the next leader alone.
	ids map[string]bool
}

func (d *declaring) begin(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ids == nil {
		d.ids = make(map[string]bool)
	}
	d.ids[id] = true
}

// doubt keeps an id beyond the end of its call.
func (d *declaring) doubt(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ids[id] = false
}

func (d *declaring) end(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ids[id] {
		delete(d.ids, id)
	}
}

// settled forgets doubts: a new leader has applied whatever was recorded.
func (d *declaring) settled() {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.ids, func(_ string, live bool) bool { return !live })
}

func (d *declaring) copy() map[string]bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.ids)
}

// artifactKeeper makes what runners keep of artifacts and what is recorded agree,
// and copies versions of replicated workspaces to a second runner.
type artifactKeeper struct {
	c    *Copies
	pool task.Pool
	// When each linked runner was last asked; links end with the tenure.
	asked map[*links.Link]time.Time
	after string          // where the next round of copying goes on
	fleet <-chan struct{} // closed by the next change of runners; nil: look now
}

// Copies tracks, replicates and drops the runners' copies of artifacts.
type Copies struct {
	Store      statestore.Store
	Links      links.Directory
	Grants     grants
	Leadership leadership
	Placer     placer
	Replicator replicator
	Logger     *slog.Logger
	Damage     *links.Damage
	declaring  declaring
	settling   task.KeyLock // by runner
}

// KeepArtifacts is a leader's task.
func (s *Copies) KeepArtifacts(ctx context.Context) {
	s.declaring.settled()
	k := &artifactKeeper{c: s, asked: map[*links.Link]time.Time{}, pool: task.Pool{Size: artifactsAtOnce, Retry: links.ReplicaRetry}}
	defer k.pool.Wait()
	task.Every(ctx, time.Second, func() { // copies come due without a change
		k.forgetRemoved(ctx)
		k.settleAll(ctx, time.Now())
		k.copyAll(ctx)
	})
}

// forgetRemoved takes runners that were removed out of the records.
func (k *artifactKeeper) forgetRemoved(ctx context.Context) {
	select {
	case <-k.fleet:
	default:
		if k.fleet != nil {
			return
		}
	}
	k.fleet = k.c.Store.ChangedIn(state.Fleet)
	view := k.c.Store.Read()
	for _, runner := range view.RemovedWithArtifacts() {
		update := &raftlogv1.UpdateArtifactCopies{Runner: runner}
		for _, v := range view.ArtifactsAt(runner) {
			update.Gone = append(update.Gone, v.GetId())
		}
		if err := k.c.commitCopies(ctx, update); err != nil && ctx.Err() == nil {
			k.c.Logger.InfoContext(ctx, "artifacts of a removed runner", "runner", runner, "error", err)
			k.fleet = nil
		}
	}
}

func (k *artifactKeeper) settleAll(ctx context.Context, now time.Time) {
	asked := make(map[*links.Link]time.Time)
	var due []*links.Link
	for _, l := range k.c.Links.All() {
		at, ok := k.asked[l]
		if asked[l] = at; !ok || now.Sub(at) >= settleEvery {
			asked[l], due = now, append(due, l)
		}
	}
	var mu sync.Mutex
	task.Each(due, links.MaxConcurrent, func(_ int, l *links.Link) {
		if err := k.c.SettleArtifacts(ctx, l); err != nil && ctx.Err() == nil && connect.CodeOf(err) != connect.CodeUnimplemented { // an older runner has none
			k.c.Logger.InfoContext(ctx, "artifacts of a runner not looked at", "runner", l.Name, "error", err)
			mu.Lock()
			defer mu.Unlock()
			asked[l] = now.Add(links.ReplicaRetry - settleEvery) // ask again soon
		}
	})
	k.asked = asked
}

// SettleArtifacts compares what a runner keeps with what is recorded. A version
// that is recorded is never dropped. One that is not is dropped when it never will
// be: the runner kept it before this coordinator was confirmed as the leader, so
// that the call that had it kept is one of its own, which it knows of, or one of a
// leader before, whose last commands it has applied.
func (s *Copies) SettleArtifacts(ctx context.Context, l *links.Link) error {
	unlock, err := s.settling.Lock(ctx, l.Name)
	if err != nil {
		return err
	}
	defer unlock()
	before := s.Store.Read().ArtifactsAt(l.Name) // kept before they were recorded
	kept, err := listKept(ctx, l)
	if err != nil {
		return err
	}
	if err := s.Leadership.Confirm(ctx); err != nil {
		return err
	}
	open := s.declaring.copy() // before the state is read: an id leaves when its version is recorded
	view := s.Store.Read()
	if err := s.Leadership.CheckDiverged(); err != nil {
		return err // the state lacks what came since
	}
	update := &raftlogv1.UpdateArtifactCopies{Runner: l.Name}
	var left []string
	for id := range kept {
		_, declared := open[id]
		switch v := view.ArtifactVersion(id); {
		case v == nil && !declared && s.isOwn(id):
			left = append(left, id)
		case v != nil && !state.HasCopy(v, l.Name):
			update.Held = append(update.Held, id)
		}
	}
	for _, v := range before {
		if !kept[v.GetId()] {
			update.Gone = append(update.Gone, v.GetId())
		}
	}
	if len(left)+len(update.GetHeld())+len(update.GetGone()) > 0 {
		s.Logger.InfoContext(ctx, "artifacts of a runner", "runner", l.Name, "found", len(update.GetHeld()), "missing", len(update.GetGone()), "dropped", len(left))
	}
	if len(left) > 0 {
		s.dropVersions(ctx, l, left...)
	}
	return s.commitCopies(ctx, update)
}

// isOwn reports whether a version was declared since this cluster was made. Older
// ones that are not recorded came after the snapshot that it restored of the
// cluster before: they are left alone, as a later one may have them.
func (s *Copies) isOwn(version string) bool {
	id, err := ids.Parse(ids.ArtifactVersion, version)
	cluster, clusterErr := ids.Parse(ids.Cluster, s.Store.Read().Cluster().GetClusterId())
	return err == nil && clusterErr == nil && !id.Time().Before(cluster.Time())
}

// listKept gives the ids of all versions that a runner keeps.
func listKept(ctx context.Context, l *links.Link) (map[string]bool, error) {
	kept := make(map[string]bool)
	for after := ""; ; {
		ask, cancel := context.WithTimeout(ctx, links.AskTimeout)
		res, err := l.Artifacts.ListKeptArtifacts(ask, connect.NewRequest(&skerryv1.ListKeptArtifactsRequest{After: after}))
		cancel()
		if err != nil {
			return nil, fmt.Errorf("ask what is kept: %w", err)
		}
		for _, id := range res.Msg.GetVersionIds() {
			kept[id] = true
			after = max(after, id)
		}
		if !res.Msg.GetMore() || len(res.Msg.GetVersionIds()) == 0 {
			return kept, nil
		}
	}
}

// commitCopies records what a runner has, in commands of a bounded size.
func (s *Copies) commitCopies(ctx context.Context, all *raftlogv1.UpdateArtifactCopies) error {
	for len(all.GetHeld())+len(all.GetGone()) > 0 {
		held, gone := all.GetHeld(), all.GetGone()
		h, g := min(len(held), artifactBatch), min(len(gone), artifactBatch)
		part := &raftlogv1.UpdateArtifactCopies{Runner: all.GetRunner(), Held: held[:h], Gone: gone[:g]}
		all.Held, all.Gone = held[h:], gone[g:]
		if _, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_UpdateArtifactCopies{UpdateArtifactCopies: part}}); err != nil {
			return fmt.Errorf("record copies of artifacts: %w", err)
		}
	}
	return nil
}

// copyAll begins to copy versions that one runner alone has, where the workspace
// that they came from is replicated or was on a visit.
func (k *artifactKeeper) copyAll(ctx context.Context) {
	view := k.c.Store.Read()
	list := view.SingleArtifacts(k.after, artifactScan)
	k.after = ""
	if len(list) == artifactScan {
		k.after = list[len(list)-1].GetId()
	}
	for _, v := range list {
		policy, _ := k.c.Replicator.PolicyOf(view.Workspace(v.GetWorkspace()))
		home := homeWithoutCopy(view, v)
		goesHome := home != "" && k.c.Links.Get(home) != nil && view.Runner(home).GetDrain().GetMigration() == nil
		if !goesHome && policy == skerryv1.ReplicateNone && !slices.ContainsFunc(v.GetCopies(), state.PilotName.MatchString) {
			continue
		}
		_, full := k.pool.Go(v.GetId(), func() error {
			to := home
			if !goesHome {
				to = k.c.copyRunner(v)
			}
			err := k.c.CopyTo(ctx, v, to)
			if err != nil && ctx.Err() == nil {
				k.c.Logger.DebugContext(ctx, "artifact not copied", "version", v.GetId(), "error", err)
			}
			return err
		})
		if full {
			k.after = "" // full: from the first again
			return
		}
	}
}

// CopyTo has another runner keep a version, too, and records that.
func (s *Copies) CopyTo(ctx context.Context, v *raftlogv1.ArtifactVersion, runner string) error {
	ctx, cancel := context.WithTimeout(ctx, links.ReplicaTimeout)
	defer cancel()
	l := s.Links.Get(runner)
	if l == nil {
		return problem.New(connect.CodeUnavailable, problem.NoRunner, "start another runner", "no runner is up to take a copy").Retry()
	}
	source, err := s.artifactSource(ctx, v, l.Name)
	if err != nil {
		return err
	}
	return s.pull(ctx, v, l, source)
}

// recoverLost gives a version that has no copy the tree of a file that was declared again with its bytes.
func (s *Copies) recoverLost(ctx context.Context, v *raftlogv1.ArtifactVersion, l *links.Link, tree string) error {
	if len(s.copiesOf(v)) > 0 {
		return nil
	}
	if tree != v.GetTree() { // until all coordinators are upgraded; the state then adds a version
		return problem.New(connect.CodeDataLoss, problem.ArtifactLost, "declare the file under another name, or delete the artifact first",
			"version %d has the same bytes and is lost, but the file's time or mode differs", v.GetNumber())
	}
	return s.pull(ctx, v, l, &skerryv1.PullSource{Runner: l.Name})
}

func (s *Copies) pull(ctx context.Context, v *raftlogv1.ArtifactVersion, l *links.Link, source *skerryv1.PullSource) error {
	if _, err := l.Artifacts.PullArtifact(ctx, connect.NewRequest(&skerryv1.PullArtifactRequest{VersionId: v.GetId(), Tree: v.GetTree(), Source: source})); err != nil {
		return fmt.Errorf("pull to %s: %w", l.Name, err)
	}
	if err := s.commitCopies(ctx, &raftlogv1.UpdateArtifactCopies{Runner: l.Name, Held: []string{v.GetId()}}); err != nil {
		return err
	}
	if s.Store.Read().ArtifactVersion(v.GetId()) == nil { // deleted meanwhile
		s.dropVersions(ctx, l, v.GetId())
		return errors.New("the version was deleted")
	}
	return nil
}

// copyRunner chooses who gets a copy: the runner that has the replica of the
// workspace, and so most of the bytes, else the one that placement prefers.
func (s *Copies) copyRunner(v *raftlogv1.ArtifactVersion) string {
	fits := func(runner string) bool { return !state.HasCopy(v, runner) }
	ws := s.Store.Read().Workspace(v.GetWorkspace())
	if has := cmp.Or(ws.GetReplica().GetRunner(), ws.GetHome()); has != "" && fits(has) && s.Links.Get(has) != nil {
		return has
	}
	return s.Placer.Choose(&raftlogv1.Workspace{Agent: v.GetAgent()}, fits)
}
