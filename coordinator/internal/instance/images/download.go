package images

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/internal/api/options"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

// Contents implements skerry.v1.ContentService.
type Contents struct {
	rpc.UnimplementedContentServiceHandler // forwarded by rule

	Images Service
}

// DownloadImage implements ContentServiceHandler.
func (c Contents) DownloadImage(ctx context.Context, req *connect.Request[skerryv1.DownloadImageRequest], out *connect.ServerStream[skerryv1.DownloadImageResponse]) error {
	s, agent, name := c.Images, auth.Caller(ctx).Subject, req.Msg.GetImage()
	if err := s.Finder.Index.CheckReachable(agent, name); err != nil {
		return inField("image", err)
	}
	knowsCall := func(runner string) bool {
		l := s.Finder.Links.Get(runner)
		return l != nil && options.Unsupported(req.Msg, l.APILevel) == nil
	}
	at := s.locate(ctx, agent, name)
	to, err := s.choose(ctx, "", in(at.Holders), knowsCall, at.hasWhole, s.healthy)
	if err != nil {
		return err
	}
	if at.Image != nil && !in(at.Holders)(to.Link.Name) { // the name may mean an older image there
		return problem.Missing("image", "the image %.200q is on no runner that the token may use", name)
	}
	if err := s.Namer.Align(ctx, to, name, ""); err != nil {
		return err
	}
	api := rpc.NewContentServiceClient(to.Link.Conn, link.BaseURL, wire.ClientOptions()...)
	return routing.Download(ctx, to, req.Msg, out, api.DownloadImage)
}
