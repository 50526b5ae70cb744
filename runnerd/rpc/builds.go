package rpc

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/builds"
)

// buildCalls is BuildService.
type buildCalls struct {
	runner string
	builds *builds.Store
	newID  func(ids.Kind) string
}

// CreateBuild implements BuildService.
func (s buildCalls) CreateBuild(_ context.Context, req *connect.Request[skerryv1.CreateBuildRequest]) (*connect.Response[skerryv1.CreateBuildResponse], error) {
	b, err := s.builds.Create(req.Header().Get(skerryv1.HeaderAgent), s.newID(buildrecord.IDKind), s.runner, req.Msg)
	return answer(&skerryv1.CreateBuildResponse{Build: b}, err)
}

// UpdateBuild implements BuildService.
func (s buildCalls) UpdateBuild(_ context.Context, req *connect.Request[skerryv1.UpdateBuildRequest]) (*connect.Response[skerryv1.UpdateBuildResponse], error) {
	b, err := s.builds.Update(req.Header().Get(skerryv1.HeaderAgent), req.Msg)
	return answer(&skerryv1.UpdateBuildResponse{Build: b}, err)
}

// GetBuild implements BuildService.
func (s buildCalls) GetBuild(_ context.Context, req *connect.Request[skerryv1.GetBuildRequest]) (*connect.Response[skerryv1.GetBuildResponse], error) {
	return answer(s.builds.Get(req.Header().Get(skerryv1.HeaderAgent), req.Msg))
}

// ListBuilds implements BuildService. The coordinator has set the limit.
func (s buildCalls) ListBuilds(_ context.Context, req *connect.Request[skerryv1.ListBuildsRequest]) (*connect.Response[skerryv1.ListBuildsResponse], error) {
	return answer(s.builds.List(req.Header().Get(skerryv1.HeaderAgent), req.Msg))
}

// DeleteBuild implements BuildService.
func (s buildCalls) DeleteBuild(_ context.Context, req *connect.Request[skerryv1.DeleteBuildRequest]) (*connect.Response[skerryv1.DeleteBuildResponse], error) {
	return answer(&skerryv1.DeleteBuildResponse{}, s.builds.Delete(req.Header().Get(skerryv1.HeaderAgent), req.Msg.GetBuildId()))
}
