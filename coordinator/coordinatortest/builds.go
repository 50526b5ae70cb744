package coordinatortest

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// builds keeps only the owner of each build.
type builds struct{ *Runner }

func (s builds) owns(h http.Header, id string) error {
	if owner, _ := s.buildOwners.Load(id); owner != h.Get(skerryv1.HeaderAgent) {
		return problem.Connect(buildrecord.NotFound())
	}
	return nil
}

// CreateBuild implements BuildServiceHandler.
func (s builds) CreateBuild(_ context.Context, req *connect.Request[skerryv1.CreateBuildRequest]) (*connect.Response[skerryv1.CreateBuildResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := &skerryv1.Build{Id: ids.New(buildrecord.IDKind, s.number, time.Now()).String(), Runner: s.Info.GetName()}
	s.buildOwners.Store(b.GetId(), req.Header().Get(skerryv1.HeaderAgent))
	return connect.NewResponse(&skerryv1.CreateBuildResponse{Build: b}), nil
}

// UpdateBuild implements BuildServiceHandler.
func (s builds) UpdateBuild(_ context.Context, req *connect.Request[skerryv1.UpdateBuildRequest]) (*connect.Response[skerryv1.UpdateBuildResponse], error) {
	return connect.NewResponse(&skerryv1.UpdateBuildResponse{}), s.owns(req.Header(), req.Msg.GetBuildId())
}

// GetBuild implements BuildServiceHandler.
func (s builds) GetBuild(_ context.Context, req *connect.Request[skerryv1.GetBuildRequest]) (*connect.Response[skerryv1.GetBuildResponse], error) {
	return connect.NewResponse(&skerryv1.GetBuildResponse{}), s.owns(req.Header(), req.Msg.GetBuildId())
}

// DeleteBuild implements BuildServiceHandler.
func (s builds) DeleteBuild(_ context.Context, req *connect.Request[skerryv1.DeleteBuildRequest]) (*connect.Response[skerryv1.DeleteBuildResponse], error) {
	return connect.NewResponse(&skerryv1.DeleteBuildResponse{}), s.owns(req.Header(), req.Msg.GetBuildId())
}

// ListBuilds implements BuildServiceHandler. It ignores the limit.
func (s builds) ListBuilds(_ context.Context, req *connect.Request[skerryv1.ListBuildsRequest]) (*connect.Response[skerryv1.ListBuildsResponse], error) {
	out, before := &skerryv1.ListBuildsResponse{}, req.Msg.GetPageToken()
	for key := range s.buildOwners.Range {
		if id := key.(string); s.owns(req.Header(), id) == nil && (before == "" || id < before) {
			out.Builds = append(out.Builds, &skerryv1.Build{Id: id, Runner: s.Info.GetName()})
		}
	}
	return connect.NewResponse(out), nil
}
