package cli

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// restarting is an inbox that breaks its second answer off, has an entry in the
// third, and then refuses the token.
type restarting struct {
	rpc.UnimplementedInboxServiceHandler
	calls int
}

func (r *restarting) entries() ([]*skerryv1.InboxEntry, error) {
	switch r.calls++; r.calls {
	case 1:
		return nil, nil
	case 2:
		panic(http.ErrAbortHandler)
	case 3:
		return []*skerryv1.InboxEntry{{Seq: 1, Kind: "timer", Text: "tea"}}, nil
	}
	return nil, problem.Connect(problem.New(connect.CodeUnauthenticated, problem.Unauthenticated, "get another", "the token is revoked"))
}

func (r *restarting) ReadInbox(context.Context, *connect.Request[skerryv1.ReadInboxRequest]) (*connect.Response[skerryv1.ReadInboxResponse], error) {
	entries, err := r.entries()
	return connect.NewResponse(&skerryv1.ReadInboxResponse{Entries: entries}), err
}

func (r *restarting) WatchInbox(_ context.Context, _ *connect.Request[skerryv1.WatchInboxRequest], out *connect.ServerStream[skerryv1.WatchInboxResponse]) error {
	for {
		entries, err := r.entries()
		if err != nil {
			return err
		}
		if err := out.Send(&skerryv1.WatchInboxResponse{Entries: entries}); err != nil {
			return err
		}
	}
}

// Who follows the inbox hears on after a restart of the coordinator.
func TestInboxIsFollowedOverARestart(t *testing.T) {
	for name, keep := range map[string]bool{"acknowledging": false, "keeping": true} {
		t.Run(name, func(t *testing.T) {
			mux := http.NewServeMux()
			mux.Handle(rpc.NewInboxServiceHandler(&restarting{}))
			server := httptest.NewServer(mux)
			defer server.Close()
			out, err := os.Create(filepath.Join(t.TempDir(), "out"))
			if err != nil {
				t.Fatal(err)
			}
			defer out.Close()
			a := &app{stdout: out, stderr: out}
			err = readInbox(t.Context(), a, &client.Client{Inbox: rpc.NewInboxServiceClient(server.Client(), server.URL)}, &skerryv1.ReadInboxRequest{}, true, keep)
			heard, _ := os.ReadFile(out.Name())
			if problem.Of(err).GetReason() != problem.Unauthenticated || strings.Count(string(heard), "tea") != 1 {
				t.Errorf("heard %q, ended by %v", heard, err)
			}
		})
	}
}
