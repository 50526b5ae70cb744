package images

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/container"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// stopping is an instance that stops when a client waits for that.
type stopping struct {
	skerryv1connect.InstanceServiceClient
	stopped bool
}

func (s *stopping) GetInstance(_ context.Context, req *connect.Request[skerryv1.GetInstanceRequest]) (*connect.Response[skerryv1.GetInstanceResponse], error) {
	s.stopped = req.Msg.WaitStopped
	return connect.NewResponse(&skerryv1.GetInstanceResponse{}), nil
}

func (s *stopping) SnapshotInstance(context.Context, *connect.Request[skerryv1.SnapshotInstanceRequest]) (*connect.Response[skerryv1.SnapshotInstanceResponse], error) {
	if !s.stopped {
		return nil, problem.Connect(problem.New(connect.CodeFailedPrecondition, problem.InstanceNotRunning, "resume it", "it is stopping"))
	}
	return connect.NewResponse(&skerryv1.SnapshotInstanceResponse{Image: &skerryv1.Image{Id: idOf("new")}}), nil
}

func TestCommitWaitsForAStoppingInstance(t *testing.T) {
	images := New(&protocol.Cluster{API: &client.Client{Instances: &stopping{}}, Events: &protocol.Events{}}, nil)
	id, err := images.Commit(httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/commit", nil), "in_1", &container.Config{})
	if id != idOf("new") || err != nil {
		t.Errorf("got %q, %v", id, err)
	}
}
