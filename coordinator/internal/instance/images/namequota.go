package images

import (
	"context"
	"fmt"
	"strings"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/format/units"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxFamilyNames limits the names of an agent and all below it. Calls in flight and imported names can exceed it.
	maxFamilyNames = 100_000
	// A runner refuses a longer name, and more names for one image.
	maxNameBytes, maxImageNames = 512, 1000
	// idBytes is the length of an image's ID.
	idBytes = len("sha256:") + 64
)

// nameBytes is about what a name will count toward its family's records.
func nameBytes(agent, text string) int {
	text = text[:min(len(text), maxNameBytes)]
	return recordBytes(agent, normalized(text), text)
}

func recordBytes(agent, name, text string) int {
	return state.ImageNameBytes(&raftlogv1.ImageName{Agent: agent, Name: name, Text: text}) + idBytes
}

// admit returns an error if the agent's family has no room for a further name. Without a name, it makes room for those of an archive,
// which are known only when the runner has stored them. The caller passes settle the names that it has recorded.
func (n *Namer) admit(ctx context.Context, agent, name string) (settle func(given []string), _ error) {
	view := n.Store.Read()
	if view.ImageName(agent, normalized(name), "").GetImageId() != "" {
		return func([]string) {}, nil
	}
	if view.FamilyImageNames(view.Root(agent)) >= maxFamilyNames {
		e := problem.Limit("name", fmt.Sprint(maxFamilyNames, " image names of an agent and its children"), "")
		return nil, e.Suggest("delete a name with %s, or reuse one", action.DeleteImage)
	}
	if name != "" {
		return func([]string) {}, n.Quota.MakeRoomFor(auth.Caller(ctx), nameBytes(agent, name))
	}
	most := maxImageNames * nameBytes(agent, strings.Repeat("x", maxNameBytes))
	charge, err := n.Quota.Reserve(ctx, auth.Caller(ctx), most)
	if err != nil {
		return nil, err
	}
	return func(given []string) {
		used := 0
		for _, text := range given {
			used += nameBytes(agent, text)
		}
		charge(used)
	}, nil
}

// admitCacheName applies a limit of the same size to the names of a family's build caches, which only the leader's
// index has. It is separate, because runners evict those, and many builds must not keep a family from other work.
func (n *Namer) admitCacheName(ctx context.Context, name string) error {
	caller, view, index := auth.Caller(ctx), n.Store.Read(), n.Finder.Index
	if caller.Role != skerryv1.RoleAgent {
		return nil
	}
	root := view.Root(caller.Subject)
	family := []string{root}
	for _, a := range view.Descendants(root) {
		family = append(family, a.GetName())
	}
	if index.cacheNameBytes(family)+nameBytes(caller.Subject, name) <= n.Quota.Most {
		return nil
	}
	return problem.Limit("name", units.FormatSize(uint64(n.Quota.Most))+" of names of cached build steps per top-level agent and its descendants", "").
		Suggest("delete the cached steps with %s", action.PruneImages)
}

// cacheNameBytes adds up the cache names of some agents on the connected runners.
func (x *Index) cacheNameBytes(agents []string) (sum int) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, agent := range agents {
		sum += x.catalog.cacheBytes[agent]
	}
	return sum
}
