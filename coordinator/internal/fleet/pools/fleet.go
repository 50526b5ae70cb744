package pools

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/telemetry/waitreason"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// fleet is what the leader knows of pools and pilots besides the state.
type fleet struct {
	starts starts
	store  statestore.Store
	links  links.Directory

	mu      *monitor
	leading bool
	pilots  map[string]*pilot
	pools   map[string]*observation
}

// pilot is what the leader has learned from one.
type pilot struct {
	// allocation is nil before the first poll.
	allocation *skerryv1.Allocation
	// cursor is how far its executions are on storage runners.
	cursor    uint64
	idleSince time.Time
	// counted: a plan has known its capacity.
	counted bool
	// borrowers names the runners for which its end waits, since awaitedSince.
	borrowers    string
	awaitedSince time.Time
}

// observation is what the leader knows of a pool besides the state.
type observation struct {
	provisioner     string
	seen            time.Time
	problem         *skerryv1.PoolProblem
	jobs            map[string]*skerryv1.PilotJob
	waiting, demand int
	// gangDemand and reserved are as in changes.
	gangDemand []uint32
	reserved   bool
	// queued has the pilots whose jobs had a reason to wait, and that had not connected, at the last report.
	queued map[string]bool
	// ends counts pilots by the reason for their end.
	ends map[string]int
}

// runners is the part of the state that shows which pilots have connected.
type runners interface {
	Runner(name string) *raftlogv1.Runner
}

// started reports whether a pilot has connected since the provisioner saw its job wait.
func (o *observation) started(view runners, pilot string) bool {
	return o.queued[pilot] && view.Runner(pilot).GetVersion() != ""
}

// job returns a pilot's job without the state and reason that its start has outdated.
func (o *observation) job(view runners, pilot string) *skerryv1.PilotJob {
	if o.started(view, pilot) {
		return &skerryv1.PilotJob{Id: o.jobs[pilot].GetId()}
	}
	return o.jobs[pilot]
}

// obstacle returns the reported problem, unless it quotes the reason of jobs that have all started.
func (o *observation) obstacle(view runners) *skerryv1.PoolProblem {
	problem := o.problem
	for pilot := range o.queued {
		switch {
		case !strings.Contains(o.problem.GetMessage(), o.jobs[pilot].GetReason()):
		case o.started(view, pilot):
			problem = nil
		default:
			return o.problem
		}
	}
	return problem
}

// countEnd limits the values of a metric's label.
func (o *observation) countEnd(reason string) {
	const most = 32
	if o.ends[reason] == 0 && len(o.ends) >= most {
		reason = "OTHER"
	}
	o.ends[reason]++
}

// forget drops the pools and pilots that no longer exist. It needs mu.
func (f *fleet) forget(view state.Reader) {
	maps.DeleteFunc(f.pilots, func(name string, _ *pilot) bool { return view.Pilot(name) == nil })
	maps.DeleteFunc(f.pools, func(name string, _ *observation) bool { return view.Pool(name) == nil })
}

// observed needs mu.
func (f *fleet) observed(pool string) *observation {
	if f.pools[pool] == nil {
		f.pools[pool] = &observation{jobs: map[string]*skerryv1.PilotJob{}, ends: map[string]int{}}
	}
	return f.pools[pool]
}

// watched reports whether a provisioner follows a pilot's job, and so reports its end. A job
// that was suspended or extended outlives the end that its pilot last knew. It needs mu.
func (f *fleet) watched(p *raftlogv1.Pilot) bool {
	o := f.observed(p.GetPool())
	return o.jobs[p.GetName()] != nil && time.Since(o.seen) < overdue+provisionerLease
}

// accepting describes a pilot that takes work, or returns nil. It needs mu.
func (f *fleet) accepting(view state.Reader, name string) *machine {
	p, l, runner, record := f.pilots[name], f.links.Open(name), view.Runner(name), view.Pilot(name)
	if p == nil || l == nil || record == nil || p.allocation == nil || p.allocation.GetLeaving() != nil || record.GetReason() != "" ||
		runner.GetSchedule() != "" || runner.GetState() != skerryv1.RunnerUp || runner.GetStorageOnly() {
		return nil
	}
	told := l.Inventory()
	if told.Capacity == nil {
		return nil
	}
	out := &machine{pool: record.GetPool(), size: amount{slots: max(runner.GetSlots(), 1), cpus: told.Capacity.GetCpus(), memory: told.Capacity.GetMemory()}}
	for _, d := range told.Devices {
		out.size.npus += d.GetCount()
	}
	out.Runner = fit.Runner{Name: name, Labels: runner.GetLabels(), Devices: out.size.devices(), Capacity: told.Capacity}
	out.Projects = state.PoolSpec(view.Pool(out.pool)).GetProjects()
	for _, v := range told.Volumes {
		out.Volumes = append(out.Volumes, v.GetName())
	}
	if cutoff := p.allocation.GetCutoff(); cutoff != nil {
		if out.Longest = cutoff.AsTime().Sub(f.store.Now()) - sendTime; out.Longest <= 0 {
			return nil
		}
	}
	return out
}

// stateOf reports a pilot as up only once the plan counts it, so that it is never both
// up and in demand. It needs mu.
func (f *fleet) stateOf(view state.Reader, p *raftlogv1.Pilot) string {
	runner, known := view.Runner(p.GetName()), cmp.Or(f.pilots[p.GetName()], &pilot{})
	switch {
	case p.GetReason() != "":
		return skerryv1.PilotLeaving
	case runner.GetVersion() == "" || !known.counted && f.store.Now().Sub(runner.GetChanged().AsTime()) < links.AttachTimeout:
		return skerryv1.PilotPending
	case f.links.Get(p.GetName()) != nil:
		return skerryv1.PilotUp
	}
	return skerryv1.PilotDown
}

// wait is what a request waits for: as a metric's label, and in words.
type wait struct {
	reason waitreason.Reason
	text   string
}

// waitingFor needs mu.
func (f *fleet) waitingFor(e *entry) wait {
	permanent := e.storage != "" && !f.store.Read().PoolRunner(e.storage)
	switch {
	case e.phase > changing && permanent:
		return wait{waitreason.Starting, "runner " + e.pilot + ", to which it was sent; it may already be running there"}
	case e.phase > changing:
		return wait{waitreason.Starting, "pilot " + e.pilot}
	case e.obstacle.text != "":
		return wait{e.obstacle.reason, e.obstacle.text + e.describeRefusals()}
	case permanent:
		return wait{waitreason.Starting, "its turn in the cluster's queue"}
	case e.pool == "":
		return wait{waitreason.Pilot, "a pilot"}
	}
	progress := f.progress(f.store.Read(), e.pool, e.GetNodes())
	return wait{progress.reason, e.waitsIn(progress.text)}
}

// progress says why a pool has no pilot with room yet, or no job with this many.
func (f *fleet) progress(view state.Reader, pool string, nodes uint32) wait {
	o, pilots := f.observed(pool), view.PilotsOf(pool)
	switch {
	case time.Since(o.seen) > provisionerLease:
		return wait{waitreason.ProvisionerDown, "its provisioner is not running"}
	case o.obstacle(view) != nil:
		return wait{waitreason.PoolProblem, o.problem.GetReason() + ": " + o.problem.GetMessage()}
	}
	sizes := groupSizes(pilots)
	for _, p := range byAge(pilots) {
		if nodes > max(sizes[p.GetGroup()], 1) {
			continue
		}
		if job := o.jobs[p.GetName()]; job.GetId() != "" && p.GetReason() == "" && view.Runner(p.GetName()).GetVersion() == "" {
			return wait{waitreason.PoolQueue, strings.TrimSuffix(fmt.Sprintf("job %s is %s (%s)", job.GetId(), job.GetState(), job.GetReason()), " ()")}
		}
	}
	up := slices.DeleteFunc(pilots, func(p *raftlogv1.Pilot) bool { return view.Runner(p.GetName()) == nil })
	switch most := state.PoolSpec(view.Pool(pool)).GetMaxPilots(); {
	case nodes > 1 && uint32(len(up))+nodes > most:
		return wait{waitreason.PoolFull, fmt.Sprintf("it has %d of at most %d pilots, and their work must end first", len(up), most)}
	case nodes <= 1 && o.reserved:
		return wait{waitreason.PoolFull, "an earlier gang waits for the pool's capacity"}
	case uint32(len(up)) >= most:
		return wait{waitreason.PoolFull, fmt.Sprintf("it has its maximum of %d pilots, and none has the capacity", most)}
	}
	return wait{waitreason.Pilot, "one was requested"}
}

// waitsIn describes a wait for e's pool, which an earlier execution may have chosen.
func (e *entry) waitsIn(progress string) string {
	pilot := fmt.Sprintf("a pilot of pool %s: %s", e.pool, progress)
	switch {
	case e.ahead == "" && e.GetNodes() > 1:
		return fmt.Sprintf("a job of %d nodes in pool %s: %s", e.GetNodes(), e.pool, progress)
	case e.ahead == "":
		return pilot
	}
	return "the earlier execution " + e.ahead + ", which needs " + pilot
}
