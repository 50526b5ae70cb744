package instances

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/internal/api/instancerecord"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// NamedVolumes implements skerry.v1.NamedVolumeService on the runners that the token allows.
type NamedVolumes struct{ Lister Lister }

// ListNamedVolumes implements NamedVolumeServiceHandler.
func (s NamedVolumes) ListNamedVolumes(ctx context.Context, req *connect.Request[skerryv1.ListNamedVolumesRequest]) (*connect.Response[skerryv1.ListNamedVolumesResponse], error) {
	volumes, silent, err := s.list(ctx, req.Msg.GetName())
	if err != nil {
		return nil, err
	}
	view := s.Lister.Store.Read()
	volumes = slices.CompactFunc(volumes, func(a, b *skerryv1.NamedVolume) bool {
		_, _, moving := inTransit(view, []string{a.GetRunner(), b.GetRunner()})
		return moving && a.GetName() == b.GetName()
	})
	return connect.NewResponse(&skerryv1.ListNamedVolumesResponse{Volumes: volumes, UnreachableRunners: silent}), nil
}

func (s NamedVolumes) list(ctx context.Context, name string) (volumes []*skerryv1.NamedVolume, silent []string, err error) {
	asked, _, err := s.Lister.runners(auth.Caller(ctx), &skerryv1.ListInstancesRequest{})
	if err != nil || len(name) > maxAnchorName {
		return nil, nil, err
	}
	pages, silent, err := routing.FanOut(ctx, asked, true, func(ctx context.Context, at *raftlogv1.Workspace) ([]*skerryv1.NamedVolume, error) {
		return s.on(ctx, at, name)
	})
	volumes = slices.Concat(pages...)
	slices.SortStableFunc(volumes, func(a, b *skerryv1.NamedVolume) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return volumes, silent, err
}

// on asks one runner. One that is too old has none.
func (s NamedVolumes) on(ctx context.Context, at *raftlogv1.Workspace, name string) ([]*skerryv1.NamedVolume, error) {
	if link := s.Lister.Links.Get(at.GetRunner()); link != nil && !link.KnowsGroups() {
		return nil, nil
	}
	to, err := s.Lister.Router.Reach(at.GetAgent(), at.GetRunner(), "name")
	if err != nil {
		return nil, err
	}
	res, err := routing.Forward(ctx, to, &skerryv1.ListNamedVolumesRequest{Name: name}, to.Link.NamedVolumes.ListNamedVolumes, routing.Reads)
	if err != nil {
		return nil, err
	}
	for _, v := range res.Msg.GetVolumes() {
		v.Runner = at.GetRunner()
	}
	return res.Msg.GetVolumes(), nil
}

// DeleteNamedVolume implements NamedVolumeServiceHandler.
func (s NamedVolumes) DeleteNamedVolume(ctx context.Context, req *connect.Request[skerryv1.DeleteNamedVolumeRequest]) (*connect.Response[skerryv1.DeleteNamedVolumeResponse], error) {
	key := agentKey{auth.Caller(ctx).Subject, req.Msg.GetName()}
	if err := routing.NotPurged(s.Lister.Store.Read(), key.agent); err != nil {
		return nil, err
	}
	runner, err := s.runnerOf(ctx, key)
	if err != nil {
		return nil, err
	}
	to, err := s.Lister.Router.Reach(key.agent, runner, "name")
	if err != nil {
		return nil, err
	}
	return deleteVolume(ctx, to, key.name)
}

func (s NamedVolumes) runnerOf(ctx context.Context, key agentKey) (string, error) {
	if key.name == "" {
		return "", instancerecord.NoNamedVolume("")
	}
	found, silent, err := s.list(ctx, key.name)
	switch {
	case err != nil:
		return "", err
	case len(found) == 1:
		return found[0].GetRunner(), nil
	case len(found) > 1:
		if storage, other, moving := inTransit(s.Lister.Store.Read(), []string{found[0].GetRunner(), found[1].GetRunner()}); moving {
			return storage, dropVolume(ctx, s.Lister.Router, key, other)
		}
		e := copyOf(volumeKind{}.split(key.name, []string{found[0].GetRunner(), found[1].GetRunner()}))
		e.Field = "name"
		return "", e
	}
	finder, view := anchorFinder{lister: s.Lister, kind: volumeKind{}, key: key}, s.Lister.Store.Read()
	for _, name := range silent {
		if finder.mayHave(view.Runner(name)) {
			return "", rpcerr.Unreachable(name)
		}
	}
	return "", instancerecord.NoNamedVolume(key.name)
}
