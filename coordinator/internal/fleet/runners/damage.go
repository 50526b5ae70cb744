package runners

import (
	"slices"

	"skerry.internal/coordinator/state"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// onlyGoodCopy returns the id of a workspace or artifact version on a runner whose other
// copies are all damaged, or "". The state machine does not know of damage.
func (s *Service) onlyGoodCopy(view state.Reader, runner string) string {
	for _, ws := range view.WorkspacesOfRunner(runner) {
		if !ws.GetLost() && s.Damage.Of(ws.GetReplica().GetRunner(), skerryv1.CopyReplica, ws.GetId()) != nil {
			return ws.GetId()
		}
	}
	for _, v := range view.ArtifactsAt(runner) {
		intact := func(other string) bool {
			return other != runner && s.Damage.Of(other, skerryv1.CopyArtifact, v.GetId()) == nil
		}
		if len(v.GetCopies()) > 1 && !slices.ContainsFunc(v.GetCopies(), intact) {
			return v.GetId()
		}
	}
	return ""
}
