package rpc

import (
	"context"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Reconfigure changes Networks, Volumes, MaxResources, ForwardIdle and the timeouts
// for later calls. Calls to it must not overlap.
func (s *Services) Reconfigure(change func(*Config)) {
	next := *s.current()
	change(&next)
	s.reloaded.Store(&next)
}

// current is where to read the fields that Reconfigure changes.
func (s *Services) current() *Config {
	if c := s.reloaded.Load(); c != nil {
		return c
	}
	return &s.cfg
}

// ReportDaemon implements DaemonControlService.
func (s control) ReportDaemon(ctx context.Context, req *connect.Request[skerryv1.ReportDaemonRequest]) (*connect.Response[skerryv1.ReportDaemonResponse], error) {
	return connect.NewResponse(s.cfg.Report(ctx, req.Msg)), nil
}
