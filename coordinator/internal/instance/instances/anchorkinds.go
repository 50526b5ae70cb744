package instances

import (
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// anchorKind is what differs between the anchors that tie instances to a runner: groups and named volumes.
type anchorKind interface {
	// isOn asks a runner, and reported reads its last report.
	isOn(ctx context.Context, l Lister, at *raftlogv1.Workspace, name string) (bool, error)
	reported(c *links.Census, key agentKey) bool
	// pilot returns the one that has it according to the replicated state, or "".
	pilot(view state.Reader, key agentKey) string
	// mayBeOn is for a runner that went down under an earlier leader. held is nil if it is unknown.
	mayBeOn(held *raftlogv1.Holdings, down time.Duration, key agentKey) bool
	// outlivesPilot is true if a storage runner gets it, or the record of its loss.
	outlivesPilot() bool
	// content names what a runner has of it. split is the error for one that is on several.
	content(name string) string
	split(name string, runners []string) error
}

type groupKind struct{}

func (groupKind) isOn(ctx context.Context, l Lister, at *raftlogv1.Workspace, name string) (bool, error) {
	page, err := l.page(ctx, at, &skerryv1.ListInstancesRequest{Group: name, Limit: 1})
	return err == nil && page.Msg.GetTotal() > 0, err
}

func (groupKind) reported(c *links.Census, key agentKey) bool { return c.HasGroup(key.agent, key.name) }

func (groupKind) pilot(state.Reader, agentKey) string { return "" }

func (groupKind) mayBeOn(held *raftlogv1.Holdings, down time.Duration, key agentKey) bool {
	return down <= downDoubt && (held == nil || slices.ContainsFunc(held.GetAgents(), func(h *raftlogv1.Holding) bool {
		return h.GetAgent() == key.agent && links.MayHoldGroup(h, key.name)
	}))
}

func (groupKind) outlivesPilot() bool { return false }

func (groupKind) content(name string) string { return fmt.Sprintf("members of group %.64q", name) }

func (groupKind) split(name string, runners []string) error {
	e := problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "delete those on one of the runners, or use another group",
		"group %.64q has members on runners %q and %q, which cannot reach each other", name, runners[0], runners[1])
	e.Field = "spec.group"
	return e
}

type volumeKind struct{}

func (volumeKind) isOn(ctx context.Context, l Lister, at *raftlogv1.Workspace, name string) (bool, error) {
	found, err := NamedVolumes{l}.on(ctx, at, name)
	return len(found) > 0, err
}

func (volumeKind) reported(c *links.Census, key agentKey) bool {
	return c.HasNamedVolume(key.agent, key.name)
}

func (volumeKind) pilot(view state.Reader, key agentKey) string {
	return view.Pilot(recordedPilot(view, pilotVolume(key))).GetName()
}

// mayBeOn never gives a runner up, because an empty volume would then replace the agent's data.
func (volumeKind) mayBeOn(held *raftlogv1.Holdings, _ time.Duration, key agentKey) bool {
	return held == nil || slices.ContainsFunc(held.GetAgents(), func(h *raftlogv1.Holding) bool {
		names := h.GetVolumeNames()
		return h.GetAgent() == key.agent && (len(names) < int(h.GetVolumes()) || slices.Contains(names, example(key.name)))
	})
}

func (volumeKind) outlivesPilot() bool { return true }

func (volumeKind) content(name string) string { return fmt.Sprintf("named volume %.64q", name) }

func (k volumeKind) split(name string, runners []string) error {
	e := problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "delete one of them with a token that allows only its runner, or use another name",
		"runners %q and %q each have a %s", runners[0], runners[1], k.content(name))
	e.Field = "spec.mounts"
	return e
}
