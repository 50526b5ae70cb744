package routing

import (
	"cmp"
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

// hostPortLevel is the first API level with HostPortService.
const hostPortLevel = 7

// HostTunnels passes the streams of HostPortService on. ClaimHostPorts is forwarded by its rule.
type HostTunnels struct {
	skerryv1connect.UnimplementedHostPortServiceHandler
	Router *Router
}

func (s HostTunnels) reach(ctx context.Context, runner string) (Target, skerryv1connect.HostPortServiceClient, error) {
	view, caller := s.Router.Store.Read(), auth.Caller(ctx)
	if err := cmp.Or(CheckRunner(view, caller, runner, "runner"), NotPurged(view, caller.Subject)); err != nil {
		return Target{}, nil, err
	}
	to, err := InstanceRouter{s.Router}.Reach(caller.Subject, runner, "runner")
	if err != nil {
		return Target{}, nil, err
	}
	if to.Link.APILevel < hostPortLevel {
		return Target{}, nil, TooOld(to.Link, "runner", "host ports")
	}
	return to, skerryv1connect.NewHostPortServiceClient(to.Link.Conn, link.BaseURL, wire.ClientOptions()...), nil
}

// ReadHostTunnel implements HostPortServiceHandler.
func (s HostTunnels) ReadHostTunnel(ctx context.Context, req *connect.Request[skerryv1.ReadHostTunnelRequest], out *connect.ServerStream[skerryv1.ReadHostTunnelResponse]) error {
	to, runner, err := s.reach(ctx, req.Msg.GetRunner())
	if err != nil {
		return err
	}
	return Download(ctx, to, req.Msg, out, runner.ReadHostTunnel)
}

// WriteHostTunnel implements HostPortServiceHandler.
func (s HostTunnels) WriteHostTunnel(ctx context.Context, in *connect.ClientStream[skerryv1.WriteHostTunnelRequest]) (*connect.Response[skerryv1.WriteHostTunnelResponse], error) {
	if !in.Receive() {
		return nil, cmp.Or[error](in.Err(), problem.Invalid("runner", "name the runner and the tunnel in the first message", "the stream is empty"))
	}
	to, runner, err := s.reach(ctx, in.Msg().GetRunner())
	if err != nil {
		return nil, err
	}
	out := runner.WriteHostTunnel(ctx)
	to.address(ctx, out.RequestHeader())
	for more := true; more; more = in.Receive() {
		if out.Send(in.Msg()) != nil {
			break // the response has the cause
		}
	}
	res, err := out.CloseAndReceive()
	if err != nil {
		return nil, cmp.Or(in.Err(), to.Failure(ctx, err, Reads))
	}
	return connect.NewResponse(res.Msg), nil
}
