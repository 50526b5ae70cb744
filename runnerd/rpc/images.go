package rpc

import (
	"cmp"
	"context"
	"io"
	"runtime"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/internal/api/platform"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/transfer"
)

// imageCalls is ImageService and ImageControlService.
type imageCalls struct {
	runner    string
	images    *imagestore.Store
	transfers *transfer.Manager
}

// here marks an image as this runner's.
func (s imageCalls) here(image *skerryv1.Image) *skerryv1.Image {
	if image != nil {
		image.Runners = []string{s.runner}
	}
	return image
}

// listed is here for an image that may be incomplete.
func (s imageCalls) listed(stored *skerryv1.StoredImage) *skerryv1.Image {
	if stored.GetTree() == "" {
		stored.Image.IncompleteOn = []string{s.runner}
	}
	return s.here(stored.GetImage())
}

// variantOf parses a request's platform.
func variantOf(images *imagestore.Store, field, text string) (imagestore.Variant, error) {
	architecture, err := platform.Parse(field, text)
	return imagestore.Variant{Store: images, Architecture: architecture}, err
}

// checkImage checks the image and the platform of a spec.
func checkImage(images *imagestore.Store, agent string, spec *skerryv1.InstanceSpec) error {
	variant, err := variantOf(images, "spec.platform", spec.Platform)
	switch {
	case err != nil:
		return err
	case spec.Image != "":
		return variant.Check(agent, spec.Image, "spec.image")
	case spec.Platform != "":
		return problem.Invalid("spec.platform", "set an image, or leave it out", "needs an image")
	}
	return nil
}

// PullImage implements ImageService.
func (s imageCalls) PullImage(ctx context.Context, req *connect.Request[skerryv1.PullImageRequest]) (*connect.Response[skerryv1.PullImageResponse], error) {
	variant, err := variantOf(s.images, "platform", req.Msg.GetPlatform())
	if err != nil {
		return nil, err
	}
	image, err := variant.Pull(ctx, req.Header().Get(skerryv1.HeaderAgent), req.Msg.GetReference())
	return answer(&skerryv1.PullImageResponse{Image: s.here(image)}, err)
}

// UploadImage implements ImageService.
func (s imageCalls) UploadImage(ctx context.Context, stream *connect.ClientStream[skerryv1.UploadImageRequest]) (*connect.Response[skerryv1.UploadImageResponse], error) {
	if !stream.Receive() && stream.Err() != nil {
		return nil, stream.Err()
	}
	variant, err := variantOf(s.images, "platform", stream.Msg().GetPlatform())
	if err != nil {
		return nil, err
	}
	data := &imageUpload{stream: stream, rest: stream.Msg().GetData()}
	image, err := variant.Upload(ctx, stream.RequestHeader().Get(skerryv1.HeaderAgent), stream.Msg().GetName(), data)
	if stream.Err() != nil {
		return nil, stream.Err()
	}
	return answer(&skerryv1.UploadImageResponse{Image: s.here(image)}, err)
}

// imageUpload reads the data of an upload's messages.
type imageUpload struct {
	stream *connect.ClientStream[skerryv1.UploadImageRequest]
	rest   []byte
}

func (u *imageUpload) Read(p []byte) (int, error) {
	for len(u.rest) == 0 {
		if !u.stream.Receive() {
			return 0, cmp.Or(u.stream.Err(), io.EOF)
		}
		u.rest = u.stream.Msg().GetData()
	}
	n := copy(p, u.rest)
	u.rest = u.rest[n:]
	return n, nil
}

// ListImages implements ImageService. The coordinator has checked who may ask for everybody's.
func (s imageCalls) ListImages(_ context.Context, req *connect.Request[skerryv1.ListImagesRequest]) (*connect.Response[skerryv1.ListImagesResponse], error) {
	stored, truncated, err := s.images.List(&skerryv1.ListStoredImagesRequest{
		Agent: req.Header().Get(skerryv1.HeaderAgent), Everybody: req.Msg.GetEverybody(), Image: req.Msg.GetImage(), Limit: req.Msg.GetLimit(),
		NamePrefix: req.Msg.GetNamePrefix(), IdPrefix: req.Msg.GetIdPrefix()})
	out := &skerryv1.ListImagesResponse{Truncated: truncated}
	for _, image := range stored {
		out.Images = append(out.Images, s.listed(image))
	}
	return answer(out, err)
}

// TagImage implements ImageService.
func (s imageCalls) TagImage(ctx context.Context, req *connect.Request[skerryv1.TagImageRequest]) (*connect.Response[skerryv1.TagImageResponse], error) {
	image, err := s.images.Tag(ctx, req.Header().Get(skerryv1.HeaderAgent), req.Msg)
	return answer(&skerryv1.TagImageResponse{Image: s.here(image)}, err)
}

// DeleteImage implements ImageService.
func (s imageCalls) DeleteImage(ctx context.Context, req *connect.Request[skerryv1.DeleteImageRequest]) (*connect.Response[skerryv1.DeleteImageResponse], error) {
	owner := req.Header().Get(skerryv1.HeaderAgent)
	if req.Msg.GetShared() && !req.Msg.GetUnnamed() {
		owner = ""
	}
	freed, err := s.images.Space.Delete(ctx, owner, req.Msg)
	return answer(&skerryv1.DeleteImageResponse{FreedBytes: new(uint64(freed))}, err)
}

// ListStoredImages implements ImageControlService.
func (s imageCalls) ListStoredImages(_ context.Context, req *connect.Request[skerryv1.ListStoredImagesRequest]) (*connect.Response[skerryv1.ListStoredImagesResponse], error) {
	stored, truncated, err := s.images.List(req.Msg)
	for _, image := range stored {
		s.listed(image)
	}
	return answer(&skerryv1.ListStoredImagesResponse{Images: stored, Truncated: truncated, Allowed: s.images.Allows(req.Msg.GetImage()),
		Architecture: runtime.GOARCH, Peer: s.transfers.Address(), PullWaitingFor: s.images.WaitingFor(req.Msg.GetImage())}, err)
}

// CopyImage implements ImageControlService.
func (s imageCalls) CopyImage(ctx context.Context, req *connect.Request[skerryv1.CopyImageRequest]) (*connect.Response[skerryv1.CopyImageResponse], error) {
	tree, err := cas.ParseDigest(req.Msg.GetTree())
	if err != nil {
		return nil, problem.Invalid("tree", "call through a coordinator", "is not a digest")
	}
	if req.Msg.GetRequested() && req.Msg.GetAgent() != "" {
		if err := s.images.AdmitImage(ctx, req.Msg.GetAgent()); err != nil {
			return nil, err
		}
	}
	route, release, err := s.transfers.Borrow(ctx, tree, req.Msg.GetSource())
	if err != nil {
		return nil, err
	}
	defer release()
	if tree, err = s.images.Join(ctx, req.Msg.GetAgent(), tree); err != nil {
		return nil, err
	}
	image, err := s.images.Adopt(ctx, req.Msg.GetAgent(), req.Msg.GetId(), tree)
	return answer(&skerryv1.CopyImageResponse{Image: s.here(image), Route: route}, err)
}
