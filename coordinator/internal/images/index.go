package images

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/links"
	"skerry.internal/coordinator/internal/statestore"
	"skerry.internal/coordinator/internal/task"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Named is the image that got a name last, and the runners on which the name means that image.
type Named struct {
	*skerryv1.ImageName
	Holders []string
	key     ownedName
	// outdated are the runners on which it means an older image.
	outdated []string
}

// with adds what the name means on one more runner.
func (n Named) with(runner string, key ownedName, there *skerryv1.ImageName) Named {
	switch order := there.GetGiven().AsTime().Compare(n.GetGiven().AsTime()); {
	case n.ImageName == nil || order > 0:
		return Named{ImageName: there, key: key, Holders: []string{runner}, outdated: append(n.outdated, n.Holders...)}
	case order == 0:
		n.Holders = append(n.Holders, runner)
	default:
		n.outdated = append(n.outdated, runner)
	}
	return n
}

// ownedName is a normalized name of one agent.
type ownedName struct{ agent, name string }

func keyOf(n *skerryv1.ImageName) ownedName { return ownedName{n.GetAgent(), normalized(n.GetName())} }

// runnerNames is one runner's list. It is never changed.
type runnerNames struct {
	number   uint32
	checksum uint64
	names    map[ownedName]*skerryv1.ImageName
}

// Index is the leader's copy of the names that agents have given to images. It keeps the last list
// of a runner that has disconnected.
type Index struct {
	Store  statestore.Store
	Links  links.Directory
	Damage *links.Damage

	reading task.KeyLock // by runner

	mu       sync.Mutex
	byRunner map[string]runnerNames
	// merged caches All. It is nil after a change.
	merged []Named
}

func (x *Index) of(runner string) (_ runnerNames, known bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	list, known := x.byRunner[runner]
	return list, known && list.number == x.Store.Read().Runner(runner).GetNumber()
}

// current reports whether the index agrees with a runner's last report.
func (x *Index) current(l *links.Link) bool {
	list, known := x.of(l.Name)
	return !l.MovesInstances() || known && list.checksum == l.Census.Report().GetImageNamesChecksum()
}

// Knows reports whether the index has a list from a runner.
func (x *Index) Knows(runner string) bool {
	_, known := x.of(runner)
	return known
}

// Read updates the list of one runner.
func (x *Index) Read(ctx context.Context, l *links.Link) error {
	if !l.MovesInstances() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	unlock, err := x.reading.Lock(ctx, l.Name)
	if err != nil {
		return err
	}
	defer unlock()
	old, known := x.of(l.Name)
	if !known {
		old = runnerNames{}
	}
	stream, err := l.InstanceMoves.ListImageNames(ctx, connect.NewRequest(&skerryv1.ListImageNamesRequest{Known: old.checksum}))
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }()
	list := runnerNames{number: l.Number, checksum: old.checksum, names: map[ownedName]*skerryv1.ImageName{}}
	for stream.Receive() {
		list.checksum = stream.Msg().GetChecksum()
		for _, n := range stream.Msg().GetNames() {
			list.names[keyOf(n)] = n
		}
	}
	if stream.Err() == nil && (!known || list.checksum != old.checksum) {
		x.change(func() { x.byRunner[l.Name] = list })
	}
	return stream.Err()
}

// ReadAll updates the lists of all connected runners. One that fails keeps its last list.
func (x *Index) ReadAll(ctx context.Context) {
	task.Each(x.Links.All(), links.MaxConcurrent, func(_ int, l *links.Link) { _ = x.Read(ctx, l) })
}

func (x *Index) change(f func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byRunner == nil {
		x.byRunner = map[string]runnerNames{}
	}
	f()
	x.merged = nil
}

// All returns the names in order. The caller must not change the result.
func (x *Index) All() []Named {
	x.mu.Lock()
	defer x.mu.Unlock()
	view := x.Store.Read()
	for runner, list := range x.byRunner {
		if view.Runner(runner).GetNumber() != list.number {
			delete(x.byRunner, runner)
			x.merged = nil
		}
	}
	if x.merged == nil {
		x.merged = mergeNames(x.byRunner)
	}
	return x.merged
}

// lookUp returns one entry of All, with its runners in any order. An unknown name has no holders.
func (x *Index) lookUp(key ownedName) (named Named) {
	x.mu.Lock()
	defer x.mu.Unlock()
	view := x.Store.Read()
	for runner, list := range x.byRunner {
		if n := list.names[key]; n != nil && view.Runner(runner).GetNumber() == list.number {
			named = named.with(runner, key, n)
		}
	}
	return named
}

func mergeNames(byRunner map[string]runnerNames) []Named {
	latest := map[ownedName]Named{}
	for _, runner := range slices.Sorted(maps.Keys(byRunner)) {
		for key, n := range byRunner[runner].names {
			latest[key] = latest[key].with(runner, key, n)
		}
	}
	return slices.SortedFunc(maps.Values(latest), byKey)
}

func byKey(a, b Named) int {
	return cmp.Or(strings.Compare(a.key.agent, b.key.agent), strings.Compare(a.key.name, b.key.name))
}

// durable is false for a copy that is damaged or on a pilot.
func (x *Index) durable(n Named, runner string) bool {
	id := strings.TrimPrefix(n.GetImageId(), "sha256:") + ":" + n.GetAgent()
	return x.Store.Read().Pilot(runner) == nil && x.Damage.Of(runner, skerryv1.CopyImage, id) == nil
}

// OnlyOn returns the names that a runner has, and no other for which keeps is true.
func (x *Index) OnlyOn(runner string, keeps func(other string) bool) (only []*skerryv1.ImageName) {
	deleted := deletedNames(x.Store)
	for _, n := range x.All() {
		elsewhere := func(other string) bool { return other != runner && x.durable(n, other) && keeps(other) }
		if slices.Contains(n.Holders, runner) && !slices.ContainsFunc(n.Holders, elsewhere) && !deleted(n.ImageName) {
			only = append(only, n.ImageName)
		}
	}
	return only
}

// CheckReachable refuses an agent's name whose image is only on disconnected runners. The name
// would otherwise mean an older image, or a registry's.
func (x *Index) CheckReachable(ctx context.Context, agent, name string) error {
	if x.stranded(agent, name) == "" {
		return nil
	}
	x.ReadAll(ctx) // the agent may just have given the name again
	runner := x.stranded(agent, name)
	if runner == "" {
		return nil
	}
	return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "repeat the call when it is up again, or give the name to another image",
		"the image %.200q is only on runner %q, which is not connected", name, runner).Retry()
}

// stranded returns a runner that has a name's image, if none of those is connected.
func (x *Index) stranded(agent, name string) string {
	n := x.lookUp(ownedName{agent, normalized(name)})
	if len(n.Holders) == 0 || slices.ContainsFunc(n.Holders, func(runner string) bool { return x.Links.Get(runner) != nil }) || deletedNames(x.Store)(n.ImageName) {
		return ""
	}
	return slices.Min(n.Holders)
}
