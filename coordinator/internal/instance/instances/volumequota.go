package instances

import (
	"context"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/format/units"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// admitVolume returns an error if the caller's family has no room for the name of a new volume. The leader keeps those
// names in the runners' reports. They have a limit of their own, as large as that of the family's records.
func (s *Starter) admitVolume(ctx context.Context, name string) error {
	caller, view, most := auth.Caller(ctx), s.Store.Read(), s.Handover.Volumes.Quota.Most
	if caller.Role != skerryv1.RoleAgent {
		return nil
	}
	root, sum := view.Root(caller.Subject), len(name)+state.RecordBytes
	for _, r := range view.Runners() {
		for _, a := range s.Lister.Links.Census(r.GetName()).Report().GetAgents() {
			if len(a.GetNamedVolumes()) == 0 || view.Root(a.GetAgent()) != root {
				continue
			}
			for _, volume := range a.GetNamedVolumes() {
				sum += len(volume) + state.RecordBytes
			}
		}
	}
	if sum <= most {
		return nil
	}
	return problem.Limit("spec.mounts", units.FormatSize(uint64(most))+" of names of volumes per top-level agent and its descendants", "delete some named volumes")
}
