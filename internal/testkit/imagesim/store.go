// Package imagesim has image stores without data, for the fake runners of tests and of the simulator.
package imagesim

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/opencontainers/go-digest"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/imagefeed"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Architecture is that of stores and images by default.
const Architecture = "amd64"

// Layer makes up a layer.
func Layer(name string, size int64) *skerryv1.ImageLayer {
	return &skerryv1.ImageLayer{Digest: digestOf(name), DiffId: digestOf("plain " + name), Tree: digestOf("tree " + name), Size: size}
}

func digestOf(text string) string { return digest.FromString(text).String() }

// Transfer is a manifest, a layer or an image on its way to a runner.
type Transfer struct {
	// From is empty for the registry.
	From, To string
	// What is the reference of a manifest, the digest of a layer or the ID of an image.
	What string
}

// World has all images. They are added before stores use it.
type World struct {
	// OnTransfer can delay or fail a transfer. It may be nil.
	OnTransfer func(context.Context, Transfer) error

	// OnLoan can delay or fail LendImage, and BorrowImage, for which From is empty. It may be nil.
	OnLoan func(context.Context, Transfer) error

	images map[string]*skerryv1.IndexedImage // by name, reference and ID
}

// Add makes up an image with a normalized name. Without an agent, the registry has it.
func (w *World) Add(agent, name string, layers ...*skerryv1.ImageLayer) *skerryv1.IndexedImage {
	image := &skerryv1.IndexedImage{Id: digestOf(name), Agent: agent, Architecture: Architecture, Layers: layers,
		Names: []*skerryv1.IndexedName{{Text: name, Normalized: name, Given: timestamppb.Now()}}}
	if w.images == nil {
		w.images = map[string]*skerryv1.IndexedImage{}
	}
	w.images[name], w.images[image.Id], w.images[referenceOf(image)] = image, image, image
	return image
}

// Store serves one runner's ImageSupplyService, ImageControlService and ImageLoanService.
type Store struct {
	world   *World
	runner  string
	feed    imagefeed.Feed
	catalog catalog
}

// Store returns an empty one. A store with an address can be reached directly; nothing connects to it.
func (w *World) Store(runner, address string, pulls bool) *Store {
	access := &skerryv1.ImageAccess{Architecture: Architecture, Peer: &skerryv1.PeerAddress{Address: address}}
	if pulls {
		access.Allowed = []string{`^registry\.example/`}
	}
	return &Store{world: w, runner: runner, catalog: catalog{access: access, images: map[imagefeed.Key]*skerryv1.IndexedImage{}}}
}

type catalog struct {
	sync.Mutex
	access *skerryv1.ImageAccess
	images map[imagefeed.Key]*skerryv1.IndexedImage
	// loans has the incomplete images, and kept the time until which each is kept for a borrower.
	loans map[imagefeed.Key]*Loan
	kept  map[lent]time.Time
}

func (c *catalog) Keys() []imagefeed.Key         { return slices.Collect(maps.Keys(c.images)) }
func (c *catalog) Access() *skerryv1.ImageAccess { return c.access }

func keyOf(image *skerryv1.IndexedImage) imagefeed.Key {
	return imagefeed.Key{Agent: image.GetAgent(), ID: image.GetId()}
}

// Put stores an image.
func (s *Store) Put(ref string) *skerryv1.Image {
	image := s.world.images[ref]
	s.catalog.Lock()
	defer s.catalog.Unlock()
	s.catalog.images[keyOf(image)] = image
	delete(s.catalog.loans, keyOf(image))
	s.feed.Changed(keyOf(image))
	return messageOf(image)
}

func messageOf(image *skerryv1.IndexedImage) *skerryv1.Image {
	return &skerryv1.Image{Id: image.Id, Agent: image.Agent, Architecture: image.Architecture, Names: []string{image.Names[0].Text}}
}

// Has reports whether an image is stored.
func (s *Store) Has(ref string) bool {
	s.catalog.Lock()
	defer s.catalog.Unlock()
	return s.catalog.images[keyOf(s.world.images[ref])] != nil
}

// Use asks the coordinator for an image that is missing, and reports whether it is stored then.
func (s *Store) Use(ctx context.Context, agent, ref string) bool {
	return s.Has(ref) || s.feed.Demand(ctx, agent, ref, "") == nil && s.Has(ref)
}

// Handler serves the store's calls, and passes the others to next.
func (s *Store) Handler(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", next)
	mux.Handle(rpc.NewImageSupplyServiceHandler(calls{s}))
	mux.Handle(rpc.NewImageControlServiceHandler(calls{s}))
	mux.Handle(rpc.NewImageLoanServiceHandler(calls{s}))
	return mux
}

type calls struct{ *Store }

func (s calls) transfer(ctx context.Context, from, what string) error {
	if s.world.OnTransfer == nil {
		return nil
	}
	return s.world.OnTransfer(ctx, Transfer{from, s.runner, what})
}

func (s calls) WatchImages(ctx context.Context, _ *connect.Request[skerryv1.WatchImagesRequest], out *connect.ServerStream[skerryv1.WatchImagesResponse]) error {
	return s.feed.Watch(ctx, &s.catalog, out.Send)
}

func (s calls) GetImageRevision(context.Context, *connect.Request[skerryv1.GetImageRevisionRequest]) (*connect.Response[skerryv1.GetImageRevisionResponse], error) {
	return connect.NewResponse(&skerryv1.GetImageRevisionResponse{Revision: s.feed.Revision()}), nil
}

func (s calls) ResolveImage(ctx context.Context, req *connect.Request[skerryv1.ResolveImageRequest]) (*connect.Response[skerryv1.ResolveImageResponse], error) {
	key := s.world.variant(req.Msg.Reference, req.Msg.Architectures...)
	image := s.world.images[key]
	if image == nil || image.Agent != "" {
		return nil, problem.Connect(problem.Missing("reference", "the registry has no such image"))
	}
	out := &skerryv1.ResolveImageResponse{Manifest: []byte(key), Layers: image.Layers, Architecture: image.Architecture, Variants: image.Names[0].Variants}
	return connect.NewResponse(out), s.transfer(ctx, "", req.Msg.Reference)
}

func (s calls) FetchLayer(ctx context.Context, req *connect.Request[skerryv1.FetchLayerRequest]) (*connect.Response[skerryv1.FetchLayerResponse], error) {
	return connect.NewResponse(&skerryv1.FetchLayerResponse{Tree: req.Msg.Layer.Digest}), s.transfer(ctx, "", req.Msg.Layer.Digest)
}

func (s calls) CopyLayer(ctx context.Context, req *connect.Request[skerryv1.CopyLayerRequest]) (*connect.Response[skerryv1.CopyLayerResponse], error) {
	return connect.NewResponse(&skerryv1.CopyLayerResponse{Tree: req.Msg.Layer.Tree}), s.transfer(ctx, req.Msg.Source.Runner, req.Msg.Layer.Digest)
}

func (s calls) CompletePull(_ context.Context, req *connect.Request[skerryv1.CompletePullRequest]) (*connect.Response[skerryv1.CompletePullResponse], error) {
	return connect.NewResponse(&skerryv1.CompletePullResponse{Image: s.Put(string(req.Msg.Manifest))}), nil
}

func (s calls) EndImageDemand(_ context.Context, req *connect.Request[skerryv1.EndImageDemandRequest]) (*connect.Response[skerryv1.EndImageDemandResponse], error) {
	s.feed.EndDemand(req.Msg.Id)
	return connect.NewResponse(&skerryv1.EndImageDemandResponse{}), nil
}

func (s calls) ListStoredImages(_ context.Context, req *connect.Request[skerryv1.ListStoredImagesRequest]) (*connect.Response[skerryv1.ListStoredImagesResponse], error) {
	out := &skerryv1.ListStoredImagesResponse{Architecture: Architecture, Peer: s.catalog.access.Peer}
	key := s.world.variant(req.Msg.Image, req.Msg.Architecture)
	if image := s.world.images[key]; s.Has(key) && (image.Agent == "" || image.Agent == req.Msg.Agent) {
		out.Images = []*skerryv1.StoredImage{{Image: messageOf(image), Tree: image.Id, LayerTrees: true}}
		if !s.Whole(image.Id) {
			out.Images[0].Tree = ""
		}
	}
	return connect.NewResponse(out), nil
}

func (s calls) CopyImage(ctx context.Context, req *connect.Request[skerryv1.CopyImageRequest]) (*connect.Response[skerryv1.CopyImageResponse], error) {
	if err := s.transfer(ctx, req.Msg.Source.Runner, req.Msg.Id); err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.CopyImageResponse{Image: s.Put(req.Msg.Id)}), nil
}
