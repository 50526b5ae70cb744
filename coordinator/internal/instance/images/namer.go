package images

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Namer changes the names in the replicated state, and makes the runners' copies of them agree.
type Namer struct {
	Store    statestore.Store
	Finder   Finder
	Supplier *Supplier
	Quota    *auth.Quota
	Logger   *slog.Logger

	// aligning is held, by agent and name, from reading a record until the runner has it.
	aligning task.KeyLock

	mu sync.Mutex
	// giving counts the calls that may have given a name on a runner, and have not recorded it yet.
	giving map[agentRunner]int
}

type agentRunner struct{ agent, runner string }

func (n *Namer) change(ctx context.Context, op *raftlogv1.ChangeImageNames) error {
	defer n.Finder.Index.Names.recordsChanged()
	_, err := n.Store.Apply(context.WithoutCancel(ctx), &raftlogv1.Command{Op: &raftlogv1.Command_ChangeImageNames{ChangeImageNames: op}})
	return err
}

// Give calls store, which gives an image a name on a runner, and records that name. Without a name,
// it records those that the runner gives during the call. It returns the image's other names.
func (n *Namer) Give(ctx context.Context, to routing.Target, name string, store func() (*skerryv1.Image, error)) (others []string, _ error) {
	index, agent := n.Finder.Index, to.Workspace.GetAgent()
	settle, err := n.admit(ctx, agent, name)
	if err != nil {
		return nil, err
	}
	var given []string
	defer func() { settle(given) }()
	defer n.beginGiving(agentRunner{agent, to.Link.Name})()
	before := index.Names.lastReport()
	image, err := store()
	if err != nil {
		return nil, err
	}
	if err := index.Read(ctx, to.Link); err != nil && name == "" { // only the index knows an archive's names
		return nil, err
	}
	if name != "" {
		given = append(given, name)
	}
	for _, text := range image.GetNames() {
		key := ownedName{agent, normalized(text)}
		switch isNew := !index.follows(to.Link) || index.Names.on(to.Link.Name, key).report > before; {
		case name == "" && isNew:
			given = append(given, text)
		case key.name != normalized(name):
			others = append(others, text)
		}
	}
	return others, n.record(ctx, to, image, given)
}

func (n *Namer) beginGiving(key agentRunner) (end func()) {
	count := func(change int) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.giving == nil {
			n.giving = map[agentRunner]int{}
		}
		n.giving[key] += change
		if n.giving[key] == 0 {
			delete(n.giving, key)
		}
	}
	count(1)
	return func() { count(-1) }
}

func (n *Namer) isGiving(agent, runner string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.giving[agentRunner{agent, runner}] > 0
}

// record returns when no call can give the names back to their earlier images.
func (n *Namer) record(ctx context.Context, to routing.Target, image *skerryv1.Image, names []string) error {
	if len(names) == 0 || !n.Store.Read().RecordsImageNames() {
		return nil
	}
	op := &raftlogv1.ChangeImageNames{}
	for _, text := range names {
		op.Given = append(op.Given, &raftlogv1.ImageName{Agent: to.Workspace.GetAgent(), Name: normalized(text), Text: text, ImageId: image.GetId(), Architecture: image.GetArchitecture()})
	}
	if err := n.change(ctx, op); err != nil {
		return err
	}
	for _, given := range op.Given {
		key := ownedName{given.GetAgent(), given.GetName()}
		err := n.align(ctx, to, key)
		if err != nil && n.Finder.Index.resolve(key.agent, key.name).GetImageId() == image.GetId() { // or another call has moved it
			return err
		}
	}
	return nil
}

// Align makes ref mean on a runner what it means in the cluster. The runner must have the image, unless that is a registry's.
// architecture may be empty.
func (n *Namer) Align(ctx context.Context, to routing.Target, ref, architecture string) error {
	index, key := n.Finder.Index, ownedName{to.Workspace.GetAgent(), normalized(ref)}
	record := index.resolve(key.agent, key.name)
	if record != nil && record.GetImageId() != n.copyOn(ctx, to, key).GetImageId() {
		if err := n.align(ctx, to, key); err != nil {
			return err
		}
	}
	if len(index.namesOn(to.Link.Name, key)) > 0 || record.GetImageId() != "" {
		return nil
	}
	if to.ImageHome != "" { // Supplier.Ensure has replaced a superseded tag, without the visited runner's registry
		return nil
	}
	return n.refreshTag(ctx, to, ref, Wanted(to, architecture))
}

// refreshTag pulls a registry's tag again if the variant that a runner would use is superseded.
func (n *Namer) refreshTag(ctx context.Context, to routing.Target, ref string, wanted []string) error {
	index := n.Finder.Index
	tags := index.namesOn(to.Link.Name, ownedName{"", normalized(ref)})
	for _, architecture := range wanted {
		i := slices.IndexFunc(tags, func(tag *skerryv1.ImageName) bool { return tag.GetArchitecture() == architecture })
		if i < 0 {
			continue
		}
		if !index.superseded(tags[i].GetName(), architecture, tags[i].GetImageId(), tags[i].GetGiven().AsTime()) {
			return nil
		}
		_, err := n.Supplier.Pull(ctx, to, ref, wanted)
		return err
	}
	return nil
}

// copyOn returns what an agent's name means on a runner, or nil.
func (n *Namer) copyOn(ctx context.Context, to routing.Target, key ownedName) *skerryv1.ImageName {
	if !n.Finder.Index.follows(to.Link) {
		text := cmp.Or(n.Finder.Index.resolve(key.agent, key.name).GetText(), key.name)
		if image := n.Finder.Describe(ctx, key.agent, text, to.Link.Name); image.GetAgent() != "" {
			return &skerryv1.ImageName{Agent: key.agent, Name: key.name, ImageId: image.GetId()}
		}
	}
	for _, found := range n.Finder.Index.namesOn(to.Link.Name, key) {
		return found
	}
	return nil
}

// align gives a name to its image on a runner, or drops a deleted name there.
func (n *Namer) align(ctx context.Context, to routing.Target, key ownedName) error {
	unlock, err := n.aligning.Lock(ctx, key.agent+" "+key.name)
	if err != nil {
		return err
	}
	defer unlock()
	// In this order, a copy that a call has just given is either seen as in flight or as recorded.
	has := n.copyOn(ctx, to, key)
	inFlight := n.isGiving(key.agent, to.Link.Name)
	record := n.Finder.Index.resolve(key.agent, key.name)
	switch {
	case record == nil || record.GetImageId() == has.GetImageId():
		return nil
	case record.GetImageId() != "":
		_, err = routing.Forward(ctx, to, &skerryv1.TagImageRequest{Image: record.GetImageId(), Name: record.GetText()}, to.Link.Images.TagImage, routing.Repeatable)
	case inFlight:
	case to.Link.MovesInstances():
		err = n.dropName(ctx, to.Link, has)
	default:
		_, err = routing.Forward(ctx, to, &skerryv1.DeleteImageRequest{Image: key.name}, to.Link.Images.DeleteImage, routing.Repeatable)
	}
	if err == nil {
		err = n.Finder.Index.Read(ctx, to.Link)
	}
	if err == nil && record.GetImageId() != n.copyOn(ctx, to, key).GetImageId() {
		return problem.New(connect.CodeUnavailable, problem.VersionConflict, "repeat the call; if it fails again, check the runners' clocks",
			"runner %q has the name %.200q on another image", to.Link.Name, key.name).Retry()
	}
	return err
}

// dropName removes a name from a runner, unless it was given there again.
func (n *Namer) dropName(ctx context.Context, l *links.Link, name *skerryv1.ImageName) error {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	if _, err := l.InstanceMoves.DropImageName(ctx, connect.NewRequest(&skerryv1.DropImageNameRequest{Name: name})); err != nil {
		return err
	}
	return n.Finder.Index.Read(ctx, l)
}

// namesOf returns the records of the names that an agent deletes with a name or an ID.
func (n *Namer) namesOf(agent, ref string) (names []*raftlogv1.ImageName) {
	index := n.Finder.Index
	candidates := []string{normalized(ref)}
	if isID(ref) {
		candidates = index.Names.namesOfImage(agent, ref)
	}
	for _, name := range candidates {
		if r := index.Names.resolve(ownedName{agent, name}); r.GetImageId() != "" && (r.GetImageId() == ref || !isID(ref)) {
			names = append(names, r)
		}
	}
	return names
}

// delete records the deletion of names.
func (n *Namer) delete(ctx context.Context, names []*raftlogv1.ImageName) error {
	if !n.Store.Read().RecordsImageNames() {
		for _, name := range names {
			if err := n.deferDeletion(ctx, name); err != nil {
				return err
			}
		}
		return nil
	}
	for batch := range slices.Chunk(names, namesPerCommand) {
		if err := n.change(ctx, &raftlogv1.ChangeImageNames{Deleted: batch}); err != nil {
			return err
		}
	}
	return nil
}

// notePull records the result of a pull, if a runner may have the tag on an older image.
func (n *Namer) notePull(ctx context.Context, ref string, image *skerryv1.Image) error {
	view, index := n.Store.Read(), n.Finder.Index
	pulled := &raftlogv1.ImageName{Name: normalized(ref), ImageId: image.GetId(), Architecture: image.GetArchitecture()}
	old := view.ImageName("", pulled.Name, pulled.Architecture)
	switch {
	case !view.RecordsImageNames(), strings.Contains(ref, "@"), old.GetImageId() == image.GetId():
		return nil
	case old == nil && !index.hasOther(pulled) && len(index.absent()) == 0:
		return nil
	}
	return n.change(ctx, &raftlogv1.ChangeImageNames{Given: []*raftlogv1.ImageName{pulled}})
}
