package coordinator

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/opencontainers/go-digest"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/imagefeed"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// namedStore has ann's images on one simulated runner, and treats names as a runner's catalog does.
// Names are normalized, and an archive is an ID and its names.
type namedStore struct {
	// trees has the names that each listed tree carries to another runner. The stores of a site share it.
	trees *sync.Map
	// skew is how far the runner's clock is ahead.
	skew time.Duration
	feed imagefeed.Feed

	sync.Mutex
	images map[string]bool
	names  map[string]givenName
}

type givenName struct {
	id    string
	given time.Time
}

func (s *namedStore) Keys() (keys []imagefeed.Key) {
	for id := range s.images {
		keys = append(keys, imagefeed.Key{Agent: "ann", ID: id})
	}
	return keys
}

func (s *namedStore) Access() *skerryv1.ImageAccess {
	return &skerryv1.ImageAccess{Architecture: "amd64"}
}

func (s *namedStore) Describe(key imagefeed.Key) *skerryv1.IndexedImage {
	if !s.images[key.ID] {
		return nil
	}
	m := &skerryv1.IndexedImage{Id: key.ID, Agent: "ann", Architecture: "amd64"}
	for name, n := range s.namesOf(key.ID) {
		m.Names = append(m.Names, &skerryv1.IndexedName{Text: name, Normalized: name, Given: timestamppb.New(n.given)})
	}
	return m
}

func (s *namedStore) namesOf(id string) map[string]givenName {
	names := maps.Clone(s.names)
	maps.DeleteFunc(names, func(_ string, n givenName) bool { return n.id != id })
	return names
}

// change reports every image, before and after edit.
func (s *namedStore) change(edit func()) {
	s.Lock()
	defer s.Unlock()
	before := s.Keys()
	edit()
	s.feed.Changed(append(before, s.Keys()...)...)
}

// give stores an image. Its names win over any that the runner has.
func (s *namedStore) give(id string, names ...string) (m *skerryv1.Image) {
	s.change(func() {
		s.images[id] = true
		for _, name := range names {
			given := time.Now().Add(s.skew)
			if old := s.names[name].given; !given.After(old) {
				given = old.Add(time.Nanosecond)
			}
			s.names[name] = givenName{id, given}
		}
		m = s.stored(id).GetImage()
	})
	return m
}

// evict removes the images without a name.
func (s *namedStore) evict() {
	s.change(func() { maps.DeleteFunc(s.images, func(id string, _ bool) bool { return len(s.namesOf(id)) == 0 }) })
}

// remove needs the lock. An image goes with its last name.
func (s *namedStore) remove(ref string) {
	id := s.find(ref)
	maps.DeleteFunc(s.names, func(name string, n givenName) bool { return name == ref || n.id == ref })
	if len(s.namesOf(id)) == 0 {
		delete(s.images, id)
	}
}

// find needs the lock.
func (s *namedStore) find(ref string) (id string) {
	if s.images[ref] {
		return ref
	}
	return s.names[ref].id
}

func (s *namedStore) lookUp(ref string) string {
	s.Lock()
	defer s.Unlock()
	return s.find(ref)
}

// stored needs the lock.
func (s *namedStore) stored(id string) *skerryv1.StoredImage {
	names := s.namesOf(id)
	out := &skerryv1.StoredImage{Image: &skerryv1.Image{Id: id, Agent: "ann", Architecture: "amd64"}, Tree: digest.FromString(fmt.Sprint(id, names)).String()}
	s.trees.Store(out.Tree, names)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		out.Image.Names, out.Named = append(out.Image.Names, name), append(out.Named, timestamppb.New(names[name].given))
	}
	return out
}

// simulateOn serves a call about the image that ref returns.
func simulateOn[Req, Res any](s *namedStore, mux *http.ServeMux, procedure string, ref func(*Req) string, f func(id string, req *Req) *Res) {
	mux.Handle(procedure, connect.NewUnaryHandler(procedure, func(_ context.Context, req *connect.Request[Req]) (*connect.Response[Res], error) {
		id := s.lookUp(ref(req.Msg))
		if id == "" {
			return nil, problem.Connect(problem.Missing("image", "there is no image %q", ref(req.Msg)))
		}
		return connect.NewResponse(f(id, req.Msg)), nil
	}))
}

func (s *namedStore) handler(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", next)
	s.serveCoordinator(mux)
	upload := rpc.ImageServiceUploadImageProcedure
	mux.Handle(upload, connect.NewClientStreamHandler(upload,
		func(_ context.Context, in *connect.ClientStream[skerryv1.UploadImageRequest]) (*connect.Response[skerryv1.UploadImageResponse], error) {
			in.Receive()
			archive := strings.Fields(string(in.Msg().GetData()))
			if in.Msg().GetName() != "" {
				archive = []string{archive[0], in.Msg().GetName()}
			}
			return connect.NewResponse(&skerryv1.UploadImageResponse{Image: s.give(archive[0], archive[1:]...)}), nil
		}))
	simulateOn(s, mux, rpc.ImageServiceTagImageProcedure, (*skerryv1.TagImageRequest).GetImage, func(id string, req *skerryv1.TagImageRequest) *skerryv1.TagImageResponse {
		return &skerryv1.TagImageResponse{Image: s.give(id, req.GetName())}
	})
	simulateOn(s, mux, rpc.ImageServiceDeleteImageProcedure, (*skerryv1.DeleteImageRequest).GetImage, func(_ string, req *skerryv1.DeleteImageRequest) *skerryv1.DeleteImageResponse {
		s.change(func() { s.remove(req.GetImage()) })
		return &skerryv1.DeleteImageResponse{}
	})
	imageOf := func(req *startRequest) string { return req.GetSpec().GetImage() }
	simulateOn(s, mux, rpc.InstanceServiceStartInstanceProcedure, imageOf, func(id string, _ *startRequest) *skerryv1.StartInstanceResponse {
		return &skerryv1.StartInstanceResponse{Instance: &skerryv1.Instance{Id: ids.New(ids.Instance, 1, time.Now()).String(), State: skerryv1.InstanceRunning, ImageId: id}}
	})
	return mux
}

// serveCoordinator adds the calls that only a coordinator makes.
func (s *namedStore) serveCoordinator(mux *http.ServeMux) {
	watch := rpc.ImageSupplyServiceWatchImagesProcedure
	mux.Handle(watch, connect.NewServerStreamHandler(watch,
		func(ctx context.Context, _ *connect.Request[skerryv1.WatchImagesRequest], out *connect.ServerStream[skerryv1.WatchImagesResponse]) error {
			return s.feed.Watch(ctx, s, out.Send)
		}))
	simulate(mux, rpc.ImageSupplyServiceGetImageRevisionProcedure, func(context.Context, *skerryv1.GetImageRevisionRequest) *skerryv1.GetImageRevisionResponse {
		return &skerryv1.GetImageRevisionResponse{Revision: s.feed.Revision()}
	})
	simulate(mux, rpc.ImageControlServiceListStoredImagesProcedure, func(_ context.Context, req *skerryv1.ListStoredImagesRequest) *skerryv1.ListStoredImagesResponse {
		s.Lock()
		defer s.Unlock()
		out := &skerryv1.ListStoredImagesResponse{}
		for id := range s.images {
			if req.GetAgent() == "ann" && (req.GetImage() == "" || s.find(req.GetImage()) == id) {
				out.Images = append(out.Images, s.stored(id))
			}
		}
		return out
	})
	simulate(mux, rpc.ImageControlServiceCopyImageProcedure, func(_ context.Context, req *skerryv1.CopyImageRequest) *skerryv1.CopyImageResponse {
		names, _ := s.trees.Load(req.GetTree())
		s.change(func() {
			s.images[req.GetId()] = true
			for name, n := range names.(map[string]givenName) {
				if !s.names[name].given.After(n.given) {
					s.names[name] = n
				}
			}
		})
		return &skerryv1.CopyImageResponse{}
	})
	simulate(mux, rpc.InstanceControlServiceDropImageNameProcedure, func(_ context.Context, req *skerryv1.DropImageNameRequest) *skerryv1.DropImageNameResponse {
		s.change(func() {
			if n, ok := s.names[req.GetName().GetName()]; ok && !n.given.After(req.GetName().GetGiven().AsTime()) {
				s.remove(req.GetName().GetName())
			}
		})
		return &skerryv1.DropImageNameResponse{}
	})
}
