package images

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// resolve returns the record of an agent's normalized name, or nil. A runner that is not indexed may have
// a newer image than any that is known, so until its upgrade only the state's records count.
func (x *Index) resolve(agent, name string) *raftlogv1.ImageName {
	if agent != "" && !x.Complete() {
		return x.Names.store.Read().ImageName(agent, name, "")
	}
	return x.Names.resolve(ownedName{agent, name})
}

// Resolve returns the ID of the image that an agent's name means, and any other reference unchanged.
func (x *Index) Resolve(agent, ref string) string {
	return cmp.Or(x.resolve(agent, normalized(ref)).GetImageId(), ref)
}

// CheckReachable refuses an agent's name whose image no connected runner has. It also refuses an
// image's ID, with which Docker's containers start, if an unreachable runner is known to have that image.
func (x *Index) CheckReachable(agent, name string) error {
	id := x.resolve(agent, normalized(name)).GetImageId()
	isID := id == "" && strings.HasPrefix(name, "sha256:")
	if isID {
		id = name
	}
	if id == "" || !x.Complete() {
		return nil
	}
	whole, copies := x.copiesOf(agent, id)
	if whole != "" {
		return nil
	}
	runner := x.absentHolder(agent, id)
	isKnown := runner != "" && x.Names.keeps(runner, agent, id)
	if isID && !isKnown {
		return nil
	}
	if runner != "" {
		verb := "may be"
		if isKnown {
			verb = "is"
		}
		return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "repeat the call when it is up again, or give the name to another image",
			"the image %.200q %s only on runner %q, which is not connected", name, verb, runner).Retry()
	}
	if copies > 0 { // its loan decides
		return nil
	}
	e := problem.Missing("options.image", "the image %.200q was lost: no runner has %s any longer", name, id)
	return e.Suggest("build or load it again, or remove the name with %s", action.DeleteImage)
}

// copiesOf counts the copies of an image that an agent can use on connected runners, and returns one runner that has all of it.
func (x *Index) copiesOf(agent, id string) (whole string, count int) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, m := range x.catalog.meaningsOf(agent, id) {
		count += len(m.copies)
		for inv := range sample(m.whole, 1) {
			whole = cmp.Or(whole, inv.link.Name)
		}
	}
	return whole, count
}

// absent returns the runners that may have images, and that are not connected.
func (x *Index) absent() (runners []string) {
	view := x.Names.store.Read()
	for _, r := range view.Runners() {
		if r.GetVersion() != "" && !view.Pilot(r.GetName()).GetGone() && x.links.Get(r.GetName()) == nil {
			runners = append(runners, r.GetName())
		}
	}
	return runners
}

// absentHolder returns a runner that is not connected and may have an agent's image, or "". It prefers one that is known to have it.
func (x *Index) absentHolder(agent, id string) (found string) {
	for _, runner := range x.absent() {
		if x.Names.keeps(runner, agent, id) {
			return runner
		}
		if !x.Names.Knows(runner) {
			found = cmp.Or(found, runner)
		}
	}
	return found
}

// namesOn returns the images that a normalized name means on an indexed runner. A registry's tag has one for each architecture.
func (x *Index) namesOn(runner string, key ownedName) (names []*skerryv1.ImageName) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, m := range x.catalog.meanings[key] {
		if found, ok := m.copies[x.runners[runner]]; ok {
			names = append(names, &skerryv1.ImageName{Agent: key.agent, Name: key.name, ImageId: found.image.id,
				Architecture: found.image.architecture, Given: timestamppb.New(found.given)})
		}
	}
	return names
}

// superseded reports whether a registry's tag has been pulled again since an image got it, with another result.
func (x *Index) superseded(name, architecture, id string, given time.Time) bool {
	pulled := x.Names.store.Read().ImageName("", name, architecture)
	return pulled != nil && pulled.GetImageId() != id && !given.After(pulled.GetChanged().AsTime())
}

// withoutSuperseded leaves out a tag's variants of which only superseded copies are known, so that they are pulled again.
func (x *Index) withoutSuperseded(name string, seen []sighting) []sighting {
	current := map[string]bool{}
	for _, s := range seen {
		if architecture := s.image.architecture; s.image.agent == "" && !current[architecture] {
			current[architecture] = !x.superseded(name, architecture, s.image.id, s.given)
		}
	}
	return slices.DeleteFunc(seen, func(s sighting) bool { return s.image.agent == "" && !current[s.image.architecture] })
}

// hasOther reports whether a connected runner has a record's name on another image.
func (x *Index) hasOther(r *raftlogv1.ImageName) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for id, m := range x.catalog.meanings[ownedName{r.GetAgent(), r.GetName()}] {
		for _, found := range sample(m.copies, 1) {
			sameVariant := r.GetAgent() != "" || found.image.architecture == r.GetArchitecture()
			if sameVariant && id != r.GetImageId() {
				return true
			}
		}
	}
	return false
}
