package state

import (
	"cmp"
	"math"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const indexImage = "image"

// imageNameScope is a name's agent. A registry's tag has its architecture instead, in a form that is no agent's name.
func imageNameScope(n *raftlogv1.ImageName) string {
	if n.GetAgent() != "" {
		return n.GetAgent()
	}
	return "/" + n.GetArchitecture()
}

// RecordsImageNames reports whether all coordinators can keep the names of images.
func (r Reader) RecordsImageNames() bool { return r.ActiveVersion() >= imageNameVersion }

// ImageName returns the record of a normalized name. The architecture counts only without an agent, for a registry's tag.
func (r Reader) ImageName(agent, name, architecture string) *raftlogv1.ImageName {
	scope := imageNameScope(&raftlogv1.ImageName{Agent: agent, Architecture: architecture})
	return first[raftlogv1.ImageName](r.txn, tableImageNames, indexID, scope, name)
}

// ImageNames lists the records of all names and tags.
func (r Reader) ImageNames() []*raftlogv1.ImageName {
	return all[raftlogv1.ImageName](r.txn, tableImageNames, indexID)
}

// NamesOfImage lists the names that an agent has given to an image.
func (r Reader) NamesOfImage(agent, id string) []*raftlogv1.ImageName {
	return all[raftlogv1.ImageName](r.txn, tableImageNames, indexImage, agent, id)
}

func (r Reader) imageNamesOf(agent string) []*raftlogv1.ImageName {
	from := rows[*raftlogv1.ImageName](r.txn.LowerBound(tableImageNames, indexID, agent, ""))
	return while(from, math.MaxInt, func(n *raftlogv1.ImageName) bool { return n.GetAgent() == agent })
}

// FamilyImageNames counts the names of an agent and all below it, without the deleted ones.
func (r Reader) FamilyImageNames(agent string) (count int) {
	for _, n := range r.imageNamesOf(agent) {
		if n.GetImageId() != "" {
			count++
		}
	}
	for _, child := range r.Children(agent) {
		count += r.FamilyImageNames(child.GetName())
	}
	return count
}

func (p processor) changeImageNames(cmd *raftlogv1.Command, op *raftlogv1.ChangeImageNames) *raftlogv1.Answer {
	steps := []struct {
		names []*raftlogv1.ImageName
		apply func(old, n *raftlogv1.ImageName, now *timestamppb.Timestamp)
	}{{op.GetGiven(), p.giveImageName}, {op.GetDeleted(), p.deleteImageName}, {op.GetImported(), p.importImageName}, {op.GetExpired(), p.expireImageName}}
	for _, step := range steps {
		for _, n := range step.names {
			if n.GetName() == "" || strings.ContainsRune(imageNameScope(n)+n.GetName()+n.GetImageId(), 0) {
				return refuse(problem.InvalidArgument, "name", "an image's name must not be empty or contain a NUL byte")
			}
		}
	}
	for _, step := range steps {
		for _, n := range step.names {
			step.apply(p.ImageName(n.GetAgent(), n.GetName(), n.GetArchitecture()), proto.CloneOf(n), cmd.GetTime())
		}
	}
	return counted(0)
}

func (p processor) giveImageName(_, n *raftlogv1.ImageName, now *timestamppb.Timestamp) {
	n.Changed, n.ImportsUntil = now, nil
	p.put(tableImageNames, n)
}

func (p processor) deleteImageName(old, n *raftlogv1.ImageName, now *timestamppb.Timestamp) {
	hasMoved := old != nil && n.GetImageId() != "" && n.GetImageId() != old.GetImageId()
	if !hasMoved {
		p.put(tableImageNames, &raftlogv1.ImageName{Agent: n.GetAgent(), Name: n.GetName(), Architecture: n.GetArchitecture(), Changed: now})
	}
}

// importImageName lets the latest of the runners' names win. A runner can also get a name from the
// leader, so a name that it got after the first import is no news.
func (p processor) importImageName(old, n *raftlogv1.ImageName, now *timestamppb.Timestamp) {
	given := n.GetChanged().AsTime()
	isNews := old.GetImportsUntil() != nil && given.After(old.GetChanged().AsTime()) && given.Before(old.GetImportsUntil().AsTime())
	if old != nil && !isNews {
		return
	}
	n.ImportsUntil = cmp.Or(old.GetImportsUntil(), now)
	if now.AsTime().Before(n.GetImportsUntil().AsTime()) {
		n.ImportsUntil = now
	}
	p.put(tableImageNames, n)
}

func (p processor) expireImageName(old, n *raftlogv1.ImageName, _ *timestamppb.Timestamp) {
	if proto.Equal(old, n) {
		p.remove(tableImageNames, old)
	}
}

// reopenImageNames is for a snapshot of another cluster, whose runners may have names that are newer than the snapshot.
func (p processor) reopenImageNames() {
	never := timestamppb.New(time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC))
	for _, n := range p.ImageNames() {
		n = proto.CloneOf(n)
		n.ImportsUntil = never
		p.put(tableImageNames, n)
	}
}
