package rpc

import (
	"cmp"
	"context"
	"errors"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/hostports"
	"skerry.internal/runnerd/internal/instance/instances"
)

// hostPortCalls implements HostPortService.
type hostPortCalls struct {
	submitter *submitter
	hub       *hostports.Hub
}

var errStreamEnded = errors.New("one of its streams has ended")

// ClaimHostPorts implements HostPortService.
func (s hostPortCalls) ClaimHostPorts(ctx context.Context, req *connect.Request[skerryv1.ClaimHostPortsRequest]) (*connect.Response[skerryv1.ClaimHostPortsResponse], error) {
	x, err := s.submitter.instance(req.Header(), req.Msg.InstanceId)
	if err != nil {
		return nil, err
	}
	if err := s.submitter.checkInstanceAccess(req.Header(), x); err != nil {
		return nil, err
	}
	addresses, err := instances.ClaimHostPorts(ctx, x, req.Msg)
	return answer(&skerryv1.ClaimHostPortsResponse{Runner: s.submitter.name, Addresses: addresses}, err)
}

// ReadHostTunnel implements HostPortService.
func (s hostPortCalls) ReadHostTunnel(ctx context.Context, req *connect.Request[skerryv1.ReadHostTunnelRequest], out *connect.ServerStream[skerryv1.ReadHostTunnelResponse]) error {
	t, err := s.hub.Open(hostports.Client{Agent: req.Header().Get(skerryv1.HeaderAgent), ID: req.Msg.ClientId})
	if err != nil {
		return err
	}
	defer t.End(errStreamEnded)
	defer context.AfterFunc(ctx, func() { t.End(errStreamEnded) })()
	if err := out.Send(&skerryv1.ReadHostTunnelResponse{TunnelId: t.ID}); err != nil {
		return err
	}
	select {
	case <-t.Ready:
	case <-t.Context().Done():
		return t.Err()
	}
	for next := (&skerryv1.ReadHostTunnelResponse{Ready: true}); ; {
		if err := out.Send(next); err != nil {
			return err
		}
		frames, err := t.Next()
		if err != nil {
			return t.Err()
		}
		next = &skerryv1.ReadHostTunnelResponse{Frames: frames}
	}
}

// WriteHostTunnel implements HostPortService.
func (s hostPortCalls) WriteHostTunnel(_ context.Context, in *connect.ClientStream[skerryv1.WriteHostTunnelRequest]) (*connect.Response[skerryv1.WriteHostTunnelResponse], error) {
	if !in.Receive() {
		return nil, cmp.Or[error](in.Err(), problem.Invalid("tunnelId", "name the tunnel in the first message", "the stream is empty"))
	}
	t, err := s.hub.Join(in.RequestHeader().Get(skerryv1.HeaderAgent), in.Msg().TunnelId)
	if err != nil {
		return nil, err
	}
	// It may outlive this call by a moment: it ends when its stream does.
	go func() { t.End(receiveFrames(t, in)) }()
	<-t.Context().Done()
	return answer(&skerryv1.WriteHostTunnelResponse{}, t.Err())
}

func receiveFrames(t *hostports.Tunnel, in *connect.ClientStream[skerryv1.WriteHostTunnelRequest]) error {
	for more := true; more; more = in.Receive() {
		if err := t.Receive(in.Msg().Frames, nil); err != nil {
			return err
		}
		if in.Msg().Leave {
			t.Leave()
			break
		}
	}
	return errStreamEnded
}
