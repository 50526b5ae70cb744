package sciencediscovery

import (
	"context"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// oldFiles responds like a coordinator whose runner lacks include_sensitive.
type oldFiles struct {
	skerryv1connect.FileServiceClient
}

func (oldFiles) ListFiles(_ context.Context, req *connect.Request[skerryv1.ListFilesRequest]) (*connect.Response[skerryv1.ListFilesResponse], error) {
	if req.Msg.IncludeSensitive {
		return nil, problem.Connect(&problem.Error{Code: connect.CodeFailedPrecondition, Reason: problem.Unsupported, Field: "includeSensitive"})
	}
	return connect.NewResponse(&skerryv1.ListFilesResponse{Files: []*skerryv1.FileInfo{{Path: "a", Type: "file"}}}), nil
}

func TestListsOnAnOlderRunner(t *testing.T) {
	if found, err := regularFiles(t.Context(), &client.Client{Files: oldFiles{}}, listing("", "", true)); err != nil || len(found) != 1 {
		t.Error(found, err)
	}
}
