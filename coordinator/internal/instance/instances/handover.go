package instances

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// concurrentSaves is low, so that a pilot that runs out of time has completed some.
	concurrentSaves = 4
	// saveAttempts applies to failures that are not known to pass.
	saveAttempts = 2
)

// Handover moves the instances and named volumes of a pilot that is ending to storage runners.
type Handover struct {
	Mover   *Mover
	Volumes *PilotVolumes
}

// Save returns an error if it should be repeated. What cannot be saved stays on the pilot.
// Logs come first, then named volumes, and then the instances' own files, smallest first.
func (h Handover) Save(ctx context.Context, pilot string, saveExecution func(ctx context.Context, from *links.Link, agent, id string) error) error {
	m, view, l := h.Mover, h.Mover.Store.Read(), h.Mover.Links.Get(pilot)
	if l == nil {
		return rpcerr.Unreachable(pilot)
	}
	if !l.HandsOver() || !view.MovesInstances() {
		return nil
	}
	all, err := m.On(ctx, l)
	if err != nil {
		return err
	}
	report, err := l.CountInstances(ctx)
	if err != nil {
		return err
	}
	slices.SortFunc(all, func(a, b *skerryv1.Instance) int { return cmp.Compare(a.GetDiskBytes(), b.GetDiskBytes()) })
	saveLog := func(agent, id string) error { return saveExecution(ctx, l, agent, id) }
	settled, logsErr := h.saveLogs(ctx, all, saveLog)
	saved, volumesErr := h.saveVolumes(ctx, pilot, volumesOf(report))
	movesErr := saveEach(ctx, h, all, func(i *skerryv1.Instance, to routing.Target) error {
		if i.GetState() != skerryv1.InstanceStopped || !settled[i] {
			return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "wait", "an instance has not stopped yet, or its log is not saved").Retry()
		}
		err := m.move(ctx, i, to.Link.Name, func(req *skerryv1.ImportInstanceRequest) error {
			req.Handover, req.Record.Instance.FromPool = true, view.Pilot(pilot).GetPool()
			return saveLog(i.GetAgent(), req.Record.GetPreviousMain())
		})
		return awaitSpace(err, "instance "+i.GetId(), i)
	})
	for v, ok := range saved {
		if ok {
			_ = dropVolume(ctx, m.Router, agentKey(v), pilot) // an instance that has not moved may mount it
		}
	}
	return cmp.Or(logsErr, volumesErr, movesErr)
}

// saveLogs saves the log of each main process. An instance is settled if its log is saved, or never can be.
func (h Handover) saveLogs(ctx context.Context, all []*skerryv1.Instance, save func(agent, id string) error) (settled map[*skerryv1.Instance]bool, _ error) {
	var mu sync.Mutex
	settled = map[*skerryv1.Instance]bool{}
	err := saveEach(ctx, h, all, func(i *skerryv1.Instance, _ routing.Target) error {
		err := save(i.GetAgent(), i.GetMainExecution())
		err = awaitSpace(err, "the log of instance "+i.GetId(), i)
		mu.Lock()
		defer mu.Unlock()
		settled[i] = !apiretry.Repeatable(err)
		return err
	})
	return settled, err
}

// saveVolumes copies named volumes, and leaves them on the pilot.
func (h Handover) saveVolumes(ctx context.Context, pilot string, all []pilotVolume) (saved map[pilotVolume]bool, _ error) {
	var mu sync.Mutex
	saved = map[pilotVolume]bool{}
	err := saveEach(ctx, h, all, func(v pilotVolume, to routing.Target) error {
		err := h.Mover.copyVolume(ctx, v.name, pilot, to)
		mu.Lock()
		defer mu.Unlock()
		saved[v] = err == nil
		return awaitSpace(err, volumeKind{}.content(v.name), v)
	})
	return saved, err
}

// awaitSpace makes a lack of space a failure that will pass. An admin can free space or raise a limit before the job ends.
func awaitSpace(err error, what string, item possession) error {
	if connect.CodeOf(err) != connect.CodeResourceExhausted {
		return err
	}
	return problem.New(connect.CodeUnavailable, problem.StoreFailed, "free space, or delete it", "cannot save %s of agent %q: %v", what, item.GetAgent(), err).Retry()
}

// MarkLost records the named volumes that were not saved, so that no later start gets an empty one instead.
// After an error the pilot must stay registered, which makes those starts wait.
func (h Handover) MarkLost(ctx context.Context, pilot string, lost *raftlogv1.Holdings) error {
	var volumes []pilotVolume
	complete := !h.Mover.Store.Read().Pilot(pilot).GetGone()
	for _, held := range lost.GetAgents() {
		for _, name := range held.GetVolumeNames() {
			volumes = append(volumes, pilotVolume{held.GetAgent(), name})
		}
		complete = complete && len(held.GetVolumeNames()) == int(held.GetVolumes())
	}
	if !complete {
		if err := h.Volumes.adoptFile(ctx); err != nil {
			return err
		}
		volumes = append(volumes, recordedVolumes(h.Mover.Store.Read())[pilot]...)
	}
	return saveEach(ctx, h, volumes, func(v pilotVolume, to routing.Target) error {
		if h.isElsewhere(v, pilot) { // the pilot's last report is out of date
			return nil
		}
		err := importVolume(ctx, to, &skerryv1.ImportVolumeRequest{Name: v.name})
		if code := connect.CodeOf(err); err != nil && (code == connect.CodeResourceExhausted || code == connect.CodeInternal || code == connect.CodeUnknown) {
			return problem.New(connect.CodeUnavailable, problem.StoreFailed, "free space on it, or repair its disk",
				"storage runner %q cannot record the loss of %s: %v", to.Link.Name, volumeKind{}.content(v.name), err).Retry()
		}
		return err
	})
}

func (h Handover) isElsewhere(v pilotVolume, pilot string) bool {
	view := h.Mover.Store.Read()
	return slices.ContainsFunc(h.Mover.Links.All(), func(l *links.Link) bool {
		return l.Name != pilot && !view.Runner(l.Name).GetStorageOnly() && l.Census.HasNamedVolume(v.agent, v.name)
	})
}

// possession is an instance or a named volume.
type possession interface {
	GetAgent() string
	GetId() string
}

type pilotVolume agentKey

func (v pilotVolume) GetAgent() string { return v.agent }
func (v pilotVolume) GetId() string    { return v.name } //nolint:staticcheck // the name is that of the generated messages

func volumesOf(report *skerryv1.InstanceReport) (all []pilotVolume) {
	for _, a := range report.GetAgents() {
		for _, name := range instancerecord.LastingVolumes(a) {
			all = append(all, pilotVolume{a.GetAgent(), name})
		}
	}
	return all
}

// saveEach calls save with each item's storage runner. It returns a failure that will pass, and logs the others.
func saveEach[T possession](ctx context.Context, h Handover, items []T, save func(T, routing.Target) error) error {
	errs := make([]error, len(items))
	task.Each(items, concurrentSaves, func(n int, item T) {
		var err error
		for range saveAttempts {
			err = h.withStorage(item.GetAgent(), func(to routing.Target) error { return save(item, to) })
			switch {
			case err == nil, connect.CodeOf(err) == connect.CodeNotFound: // its owner has deleted it
				return
			case apiretry.Repeatable(err):
				errs[n] = err
				return
			}
		}
		h.Mover.Logger.WarnContext(ctx, "instance or named volume not handed over", "agent", item.GetAgent(), "id", item.GetId(), "error", err)
	})
	return cmp.Or(ctx.Err(), cmp.Or(errs...))
}

func (h Handover) withStorage(agent string, use func(routing.Target) error) error {
	storage := routing.StorageOf(h.Mover.Store.Read(), agent)
	if storage == "" {
		return errors.New("the cluster has no storage runner")
	}
	to, err := h.Mover.Router.Reach(agent, storage, "")
	if err != nil {
		return err
	}
	if !to.Link.HandsOver() {
		return routing.TooOld(to.Link, "", "a pilot's instances")
	}
	return use(to)
}
