package rpc

import (
	"context"

	"connectrpc.com/connect"
	"github.com/opencontainers/go-digest"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/imagestore"
)

// imageSupply implements ImageSupplyService.
type imageSupply struct {
	imageCalls
	inventory imagestore.Inventory
}

// WatchImages implements ImageSupplyService.
func (s imageSupply) WatchImages(ctx context.Context, req *connect.Request[skerryv1.WatchImagesRequest], stream *connect.ServerStream[skerryv1.WatchImagesResponse]) error {
	return s.inventory.Watch(ctx, s.transfers.Address(), req.Msg.GetLoans(), stream.Send)
}

// GetImageRevision implements ImageSupplyService.
func (s imageSupply) GetImageRevision(_ context.Context, req *connect.Request[skerryv1.GetImageRevisionRequest]) (*connect.Response[skerryv1.GetImageRevisionResponse], error) {
	out := &skerryv1.GetImageRevisionResponse{Revision: s.inventory.Feed().Revision()}
	if reference := req.Msg.GetReference(); reference != "" && s.images != nil {
		out.PullWaitsFor = s.images.WaitingFor(reference)
	}
	return connect.NewResponse(out), nil
}

// ResolveImage implements ImageSupplyService.
func (s imageSupply) ResolveImage(ctx context.Context, req *connect.Request[skerryv1.ResolveImageRequest]) (*connect.Response[skerryv1.ResolveImageResponse], error) {
	resolved, err := s.images.Resolve(ctx, req.Msg.GetReference(), req.Msg.GetArchitectures()...)
	if err != nil {
		return nil, s.failed(ctx, req.Msg.GetReference(), err)
	}
	out := &skerryv1.ResolveImageResponse{Manifest: resolved.Manifest, Config: resolved.Config, Architecture: resolved.Architecture, Variants: resolved.Variants}
	for _, l := range resolved.Layers {
		out.Layers = append(out.Layers, l.Message())
	}
	return connect.NewResponse(out), nil
}

// failed does not count a step that the coordinator has abandoned.
func (s imageSupply) failed(ctx context.Context, reference string, err error) error {
	if ctx.Err() == nil && s.images.Allows(reference) {
		s.inventory.StepFailed(reference, err)
	}
	return err
}

// layerOf leaves out the tree. The store checks the other fields.
func layerOf(m *skerryv1.ImageLayer) imagestore.Layer {
	return imagestore.Layer{Digest: digest.Digest(m.GetDigest()), DiffID: digest.Digest(m.GetDiffId()), Size: m.GetSize()}
}

// FetchLayer implements ImageSupplyService.
func (s imageSupply) FetchLayer(ctx context.Context, req *connect.Request[skerryv1.FetchLayerRequest]) (*connect.Response[skerryv1.FetchLayerResponse], error) {
	l, err := s.images.FetchLayer(ctx, req.Header().Get(skerryv1.HeaderAgent), req.Msg.GetReference(), layerOf(req.Msg.GetLayer()))
	if err != nil {
		return nil, s.failed(ctx, req.Msg.GetReference(), err)
	}
	return connect.NewResponse(&skerryv1.FetchLayerResponse{Tree: l.Message().GetTree()}), nil
}

// CopyLayer implements ImageSupplyService.
func (s imageSupply) CopyLayer(ctx context.Context, req *connect.Request[skerryv1.CopyLayerRequest]) (*connect.Response[skerryv1.CopyLayerResponse], error) {
	l, stored := s.images.PublicLayer(ctx, layerOf(req.Msg.GetLayer()))
	if stored {
		return connect.NewResponse(&skerryv1.CopyLayerResponse{Tree: l.Message().GetTree()}), nil
	}
	var err error
	if l.Tree, err = cas.ParseDigest(req.Msg.GetLayer().GetTree()); err != nil {
		return nil, problem.Invalid("layer.tree", "call through a coordinator", "is not a digest")
	}
	route, release, err := s.transfers.Borrow(ctx, l.Tree, req.Msg.GetSource())
	if err != nil {
		return nil, err
	}
	defer release()
	err = s.images.AdoptLayer(ctx, req.Header().Get(skerryv1.HeaderAgent), l)
	return answer(&skerryv1.CopyLayerResponse{Tree: l.Tree.String(), Route: route}, err)
}

// CompletePull implements ImageSupplyService.
func (s imageSupply) CompletePull(ctx context.Context, req *connect.Request[skerryv1.CompletePullRequest]) (*connect.Response[skerryv1.CompletePullResponse], error) {
	m := req.Msg
	image, err := s.images.PullResolved(ctx, req.Header().Get(skerryv1.HeaderAgent), m.GetReference(), m.GetManifest(), m.GetConfig(), m.GetVariants()...)
	if err != nil && ctx.Err() == nil {
		s.inventory.Feed().Failed(m.GetReference(), err)
	}
	return answer(&skerryv1.CompletePullResponse{Image: s.here(image)}, err)
}

// EndImageDemand implements ImageSupplyService.
func (s imageSupply) EndImageDemand(_ context.Context, req *connect.Request[skerryv1.EndImageDemandRequest]) (*connect.Response[skerryv1.EndImageDemandResponse], error) {
	s.inventory.Feed().EndDemand(req.Msg.GetId())
	return connect.NewResponse(&skerryv1.EndImageDemandResponse{}), nil
}
