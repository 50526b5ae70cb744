// Package files serves E2B's file API: /files and the service filesystem.Filesystem.
// As in E2B, root accesses the files, and the requested user gets those that are created.
package files

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const serviceName = "/filesystem.Filesystem/"

type service struct {
	api skerryv1connect.InstanceFileServiceClient
}

// Mount adds the routes. Their requests must have a sandbox.
func Mount(mux *http.ServeMux, api *client.Client) {
	s := service{newPatient(api)}
	mux.Handle("GET /files", protocol.Handler(s.download))
	mux.Handle("POST /files", protocol.Handler(s.upload))
	protocol.Unary(mux, serviceName+"Stat", s.stat)
	protocol.Unary(mux, serviceName+"ListDir", s.list)
	protocol.Unary(mux, serviceName+"MakeDir", s.makeDir)
	protocol.Unary(mux, serviceName+"Move", s.move)
	protocol.Unary(mux, serviceName+"Remove", s.remove)
	protocol.Unary(mux, serviceName+"CreateWatcher", s.createWatcher)
	protocol.Unary(mux, serviceName+"GetWatcherEvents", s.watcherEvents)
	protocol.Unary(mux, serviceName+"RemoveWatcher", s.removeWatcher)
	protocol.ServerStream(mux, serviceName+"WatchDir", s.watchDir)
}

func (s service) files(ctx context.Context, user string) instanceio.Files {
	box := protocol.SandboxOf(ctx)
	return instanceio.Files{API: s.api, Instance: box.Instance, User: box.User(user), AsRoot: !box.HostSystem}
}

// explain gives the API's errors the statuses by which the SDKs choose an exception.
func explain(err error) error {
	if err == nil {
		return nil
	}
	e, p := *protocol.InSandbox(err), problem.Of(err)
	full := p.GetField() == "path" && p.GetLimit() == "" || strings.Contains(p.GetLimit(), "store.") || strings.HasPrefix(p.GetLimit(), "disk space")
	switch {
	case p.GetField() == "user":
		e.Status = http.StatusUnauthorized
	case p.GetReason() == problem.LimitExceeded && full, p.GetReason() == problem.QuotaExceeded:
		return protocol.Errorf(http.StatusInsufficientStorage, "%s", e.Message)
	}
	return &e
}

// readPath takes an empty path for the working directory.
func readPath(ctx context.Context, name string) string {
	return cmp.Or(protocol.SandboxOf(ctx).Cwd(name), ".")
}

type pathRequest struct {
	Path string `json:"path"`
}

type entryResponse struct {
	Entry *entry `json:"entry,omitempty"`
}

func (s service) stat(ctx context.Context, user string, req *pathRequest) (*entryResponse, error) {
	f := s.files(ctx, user)
	res, err := s.api.ListInstanceFiles(ctx, connect.NewRequest(&skerryv1.ListInstanceFilesRequest{InstanceId: f.Instance, User: f.User, AsRoot: f.AsRoot,
		Path: readPath(ctx, req.Path), OnlyPath: true}))
	if err != nil {
		return nil, explain(err)
	}
	return &entryResponse{newEntry("", res.Msg.File)}, nil
}

type listRequest struct {
	Path  string `json:"path"`
	Depth uint32 `json:"depth"`
}

type listResponse struct {
	Entries []*entry `json:"entries,omitempty"`
}

// maxListing is about 200,000 entries.
const maxListing = 16 << 20

func (s service) list(ctx context.Context, user string, req *listRequest) (*listResponse, error) {
	all, err := s.files(ctx, user).Walk(ctx, readPath(ctx, req.Path), req.Depth, maxListing)
	switch {
	case err != nil:
		return nil, explain(err)
	case all.File.GetType() != instanceio.Directory:
		return nil, protocol.Errorf(http.StatusBadRequest, "path: %s is not a directory; use get_info for a file", all.File.GetName())
	case all.Truncated:
		return nil, protocol.Errorf(http.StatusBadRequest, "depth: the listing has more than %d entries; list fewer levels, or run find", len(all.Entries))
	}
	res := &listResponse{}
	for _, f := range all.Entries {
		res.Entries = append(res.Entries, newEntry(all.File.Name, f))
	}
	return res, nil
}

func (s service) change(ctx context.Context, user, action, name, destination string) (*entryResponse, error) {
	f := s.files(ctx, user)
	res, err := s.api.ChangeInstanceFile(ctx, connect.NewRequest(&skerryv1.ChangeInstanceFileRequest{InstanceId: f.Instance, User: f.User, AsRoot: f.AsRoot,
		Action: action, Path: protocol.Path(name), Destination: protocol.Path(destination)}))
	if err != nil {
		return nil, explain(err)
	}
	return &entryResponse{newEntry("", res.Msg.File)}, nil
}

func (s service) makeDir(ctx context.Context, user string, req *pathRequest) (*entryResponse, error) {
	return s.change(ctx, user, "mkdir", req.Path, "")
}

func (s service) remove(ctx context.Context, user string, req *pathRequest) (*entryResponse, error) {
	return s.change(ctx, user, "remove", req.Path, "")
}

type moveRequest struct {
	Source      string `json:"source"`
	Destination string `json:"destination"`
}

func (s service) move(ctx context.Context, user string, req *moveRequest) (*entryResponse, error) {
	return s.change(ctx, user, "move", req.Source, req.Destination)
}
