package routing

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/resources"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// VolumeService implements skerry.v1.VolumeService from the runners' reports.
type VolumeService struct {
	Store statestore.Store
	Links links.Directory
}

// ListVolumes implements VolumeServiceHandler.
func (s *VolumeService) ListVolumes(ctx context.Context, req *connect.Request[skerryv1.ListVolumesRequest]) (*connect.Response[skerryv1.ListVolumesResponse], error) {
	id, view, only := auth.Caller(ctx), s.Store.Read(), req.Msg.GetRunner()
	if only != "" && !id.Allows(only) {
		return nil, id.OutOfScope(only, "runner")
	}
	if only != "" && view.Runner(only) == nil {
		return nil, UnknownRunner(view, id, only, "runner")
	}
	out := &skerryv1.ListVolumesResponse{}
	for _, r := range view.Runners() {
		switch l := s.Links.Get(r.GetName()); {
		case !id.Allows(r.GetName()), only != "" && only != r.GetName():
		case l == nil:
			out.UnreachableRunners = append(out.UnreachableRunners, r.GetName())
		default:
			out.Volumes = append(out.Volumes, visibleVolumes(id, l)...)
		}
	}
	slices.SortFunc(out.Volumes, func(a, b *skerryv1.Volume) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Runner, b.Runner))
	})
	return connect.NewResponse(out), nil
}

func visibleVolumes(id auth.Identity, l *links.Link) (out []*skerryv1.Volume) {
	admin := id.Role == skerryv1.RoleAdmin
	for _, v := range l.Inventory().Volumes {
		if !admin && !resources.MayMount(id.Agent.GetProject(), v.GetProjects()) {
			continue
		}
		v = proto.CloneOf(v)
		if v.Runner = l.Name; !admin {
			v.Projects = nil
		}
		out = append(out, v)
	}
	return out
}
