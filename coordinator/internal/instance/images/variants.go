package images

import (
	"context"
	"slices"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/platform"
)

// labelArchitecture is the label by which an operator states the architecture of a pool's pilots.
const labelArchitecture = "arch"

// variants returns the architectures that the registry had when a name was pulled.
func (img *indexedImage) variants(name string) []string {
	for _, n := range img.names {
		if n.name == name {
			return n.variants
		}
	}
	return nil
}

// variantsOf takes the newest list, and adds the older variants that runners still use.
func variantsOf(name string, newestFirst []sighting) []string {
	i := slices.IndexFunc(newestFirst, func(s sighting) bool { return len(s.image.variants(name)) > 0 })
	if i < 0 {
		return nil
	}
	variants := slices.Clone(newestFirst[i].image.variants(name))
	for _, s := range newestFirst {
		if !slices.Contains(variants, s.image.architecture) {
			variants = append(variants, s.image.architecture)
		}
	}
	return variants
}

// Has reports whether the image's layers for an architecture are stored or were previewed.
func (at Location) Has(architecture string) bool {
	return at.current[architecture] != nil || at.Image != nil && at.Image.GetArchitecture() == architecture
}

// Holds reports whether a runner has the image for an architecture.
func (at Location) Holds(runner, architecture string) bool {
	has, holds := at.Holders[runner]
	if !holds || !at.Pullable || has == architecture || has == "" {
		return holds
	}
	img := at.current[architecture]
	return img != nil && slices.ContainsFunc(at.seen, func(s sighting) bool { return s.runner == runner && s.image.id == img.id })
}

// For narrows a registry's name to one variant: the best of the wanted architectures that it has.
func (at Location) For(wanted []string) Location {
	at.wanted = wanted
	if !at.Pullable || len(wanted) == 0 {
		return at
	}
	chosen := platform.Choose(wanted, at.Variants)
	other := func(s sighting) bool { return s.image.architecture != chosen }
	if !slices.ContainsFunc(at.seen, other) {
		return at
	}
	one := newest(at.name, slices.DeleteFunc(slices.Clone(at.seen), other))
	one.Variants, one.older, one.wanted = at.Variants, at.older, wanted
	for _, s := range at.seen {
		if other(s) && platform.Choose(wanted, s.image.variants(at.name)) == s.image.architecture { // the tag has gained a better variant
			one.outdated = append(one.outdated, s.runner)
		}
	}
	return one
}

// Wanted returns the architectures of the images for a runner's work, the best one first. asked may be empty.
func Wanted(to routing.Target, asked string) []string {
	if asked != "" {
		return []string{asked}
	}
	return platform.RunBy(to.Link.Census.Report().GetSummary())
}

func architectureOf(to routing.Target) string {
	return to.Link.Census.Report().GetSummary().GetArchitecture()
}

// platformFor returns what a request to a runner must say. An older runner only ever takes its own architecture.
func platformFor(to routing.Target, wanted []string) string {
	if len(wanted) != 1 || slices.Equal(wanted, Wanted(to, "")) {
		return ""
	}
	return platform.Name(wanted[0])
}

// wantedBy is Wanted for a pull. A storage runner pulls for a pool, or without one for all runners that execute.
func (s Service) wantedBy(ctx context.Context, to routing.Target, asked, pool string) []string {
	view := s.Store.Read()
	if asked != "" || !view.Runner(to.Link.Name).GetStorageOnly() {
		return Wanted(to, asked)
	}
	var all, wanted []string
	for _, name := range s.connected(ctx) {
		if !view.Runner(name).GetStorageOnly() && (pool == "" || view.Pilot(name).GetPool() == pool) {
			all = append(all, s.Finder.Links.Census(name).Report().GetSummary().GetArchitecture())
		}
	}
	for _, p := range view.Pools() {
		if pool == "" || p.GetName() == pool {
			stated, _ := platform.Parse("", state.PoolSpec(p).GetLabels()[labelArchitecture]) // the label may mean something else
			all = append(all, stated, s.Finder.Index.lastPilot(p.GetName()))
		}
	}
	for _, architecture := range slices.Concat(all, Wanted(to, ""), platform.OfRunners()) {
		if architecture != "" && !slices.Contains(wanted, architecture) {
			wanted = append(wanted, architecture)
		}
	}
	return wanted
}

// suits returns tests for the runner of a pull or an upload: it has an architecture, or else emulates it or stores for others.
func (s Service) suits(architecture string) []func(runner string) bool {
	if architecture == "" {
		return nil
	}
	rank := func(name string) int {
		return slices.Index(platform.RunBy(s.Finder.Links.Census(name).Report().GetSummary()), architecture)
	}
	return []func(string) bool{
		func(name string) bool { return rank(name) == 0 },
		func(name string) bool { return s.Store.Read().Runner(name).GetStorageOnly() || rank(name) >= 0 },
	}
}

// lastPilot returns the architecture of a pool's latest pilot, or "" if none has connected to this coordinator.
func (x *Index) lastPilot(pool string) string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.pools[pool]
}

// pullsForOthers reports whether a runner takes any architecture that it is asked for.
func (x *Index) pullsForOthers(l *links.Link) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	inv := x.of(l)
	return inv != nil && inv.group != nil && inv.group.anyArchitecture
}
