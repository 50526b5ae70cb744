package instances

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/instance/images"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxExamples limits the ids and the names in one agent's Holding.
	maxExamples = 10
	// entryLost is the kind of the inbox entry that reports a loss.
	entryLost = "instances_lost"
)

// Holdings finds the instances, named volumes and named images that would be lost with a runner.
type Holdings struct {
	Store  statestore.Store
	Links  links.Directory
	Index  *images.Index
	Mover  *Mover
	Logger *slog.Logger
}

// Ask asks the runner, and falls back on Last.
func (h Holdings) Ask(ctx context.Context, runner string) *raftlogv1.Holdings {
	l := h.Links.Get(runner)
	reachable := l != nil && l.MovesInstances() && h.Index.Read(ctx, l) == nil
	if len(h.onlyOn(runner)) > 0 { // a copy may be too new for the index
		h.Index.ReadAll(ctx)
	}
	if view := h.Store.Read(); !reachable && view.Pilot(runner).GetGone() {
		return withVolumes(h.Last(runner), recordedVolumes(view)[runner])
	}
	if !reachable {
		return h.Last(runner)
	}
	instances, err := h.Mover.On(ctx, l)
	if err != nil {
		return h.Last(runner)
	}
	report, err := l.CountInstances(ctx)
	if err != nil {
		report = l.Census.Report()
	}
	t := volumeTally(volumesOf(report))
	for _, i := range instances {
		held := t.of(i.GetAgent())
		held.Instances++
		held.InstanceIds = withExample(held.InstanceIds, i.GetId())
	}
	return t.with(h.onlyOn(runner))
}

// Last uses a runner's last report, or what was recorded when it went down. It returns nil if
// there is neither.
func (h Holdings) Last(runner string) *raftlogv1.Holdings {
	record, census := h.Store.Read().Runner(runner), h.Links.Census(runner)
	switch {
	case record.GetVersion() == "" && census == nil: // it has never connected
		return &raftlogv1.Holdings{}
	case !h.Index.Names.Knows(runner) && (census == nil || record.GetHoldings() != nil || len(census.Report().GetAgents())+len(census.NewVolumes()) > 0):
		return record.GetHoldings()
	}
	t := volumeTally(knownVolumes(census))
	for _, a := range census.Report().GetAgents() {
		if n := a.GetLive() + a.GetStopped(); n > 0 {
			t.of(a.GetAgent()).Instances = n
		}
	}
	return t.with(h.onlyOn(runner))
}

// onlyOn does not count on a copy whose runner is disconnected.
func (h Holdings) onlyOn(runner string) []*skerryv1.ImageName {
	return h.Index.OnlyOn(runner, func(other string) bool { return h.Links.Get(other) != nil })
}

// tally collects holdings by agent.
type tally map[string]*raftlogv1.Holding

// knownVolumes includes those that the last report lacks.
func knownVolumes(census *links.Census) []pilotVolume {
	all := volumesOf(census.Report())
	for agent, names := range census.NewVolumes() {
		for _, name := range names {
			if v := (pilotVolume{agent, name}); !slices.Contains(all, v) {
				all = append(all, v)
			}
		}
	}
	return all
}

func volumeTally(volumes []pilotVolume) tally {
	t := tally{}
	for _, v := range volumes {
		held := t.of(v.agent)
		held.Volumes++
		held.VolumeNames = withExample(held.VolumeNames, v.name)
	}
	return t
}

// withVolumes replaces the volumes of the agents that have some in a more exact list.
func withVolumes(held *raftlogv1.Holdings, volumes []pilotVolume) *raftlogv1.Holdings {
	if len(volumes) == 0 {
		return held
	}
	t := volumeTally(volumes)
	for _, a := range proto.CloneOf(held).GetAgents() {
		if exact := t[a.GetAgent()]; exact != nil {
			a.Volumes, a.VolumeNames = exact.Volumes, exact.VolumeNames
		}
		t[a.GetAgent()] = a
	}
	return t.with(nil)
}

func (t tally) of(agent string) *raftlogv1.Holding {
	t[agent] = cmp.Or(t[agent], &raftlogv1.Holding{Agent: input.Clip(agent, input.MaxLabelText)})
	return t[agent]
}

func (t tally) with(names []*skerryv1.ImageName) *raftlogv1.Holdings {
	for _, n := range names {
		held := t.of(n.GetAgent())
		held.Images++
		held.ImageNames = withExample(held.ImageNames, n.GetName())
	}
	return &raftlogv1.Holdings{Agents: slices.SortedFunc(maps.Values(t), func(a, b *raftlogv1.Holding) int { return strings.Compare(a.Agent, b.Agent) })}
}

func withExample(examples []string, text string) []string {
	if len(examples) == maxExamples {
		return examples
	}
	return append(examples, example(text))
}

func example(text string) string { return input.Clip(text, input.MaxLabelText) }

// Describe returns one line for each agent.
func (Holdings) Describe(held *raftlogv1.Holdings) (lines []string) {
	for _, a := range held.GetAgents() {
		lines = append(lines, describe(a)+" of "+a.GetAgent())
	}
	return lines
}

func describe(a *raftlogv1.Holding) string {
	parts := []string{counted(a.GetInstances(), "instance", a.GetInstanceIds()), counted(a.GetImages(), "named image", a.GetImageNames()),
		counted(a.GetVolumes(), "named volume", a.GetVolumeNames())}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), " and ")
}

func counted(n uint32, noun string, examples []string) string {
	if n > 1 {
		noun += "s"
	}
	switch {
	case n == 0:
		return ""
	case len(examples) == 0:
		return fmt.Sprintf("%d %s", n, noun)
	case len(examples) < int(n):
		examples = append(slices.Clip(examples), "...")
	}
	return fmt.Sprintf("%d %s (%s)", n, noun, strings.Join(examples, ", "))
}

// ReportLoss notifies the owners. event completes the sentence "Runner NAME ...".
func (h Holdings) ReportLoss(ctx context.Context, runner, event string, lost *raftlogv1.Holdings) {
	for _, a := range lost.GetAgents() {
		text := fmt.Sprintf("Runner %s %s. It had the only copy of your %s. Create again what you still need.", runner, event, describe(a))
		if err := statestore.PostNotice(context.WithoutCancel(ctx), h.Store, &raftlogv1.InboxEntry{Agent: a.GetAgent(), Kind: entryLost, Id: runner, Text: text}); err != nil {
			h.Logger.ErrorContext(ctx, "agent not notified of a loss", "agent", a.GetAgent(), "loss", text, "error", err)
		}
	}
}
