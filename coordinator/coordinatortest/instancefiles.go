package coordinatortest

import (
	"context"
	"net/http"
	"path"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// treeAt returns the named volume that an instance mounts at dir, or else its own files. It needs mu.
func (s instances) treeAt(h http.Header, id, dir string) (*tree, error) {
	i := s.instances[id]
	if i.GetAgent() != h.Get(skerryv1.HeaderAgent) {
		return nil, problem.Connect(problem.Missing("instanceId", "no such instance"))
	}
	for _, m := range i.GetSpec().GetMounts() {
		if m.GetPath() != dir || m.GetNamedVolume() == "" {
			continue
		}
		if i.GetState() == skerryv1.InstanceStopped {
			return nil, problem.Connect(problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "resume it", "the instance is stopped"))
		}
		return s.volumes[volumeOf(h, m.GetNamedVolume())], nil
	}
	return s.layers[id], nil
}

// ListInstanceFiles implements InstanceFileServiceHandler.
func (s instances) ListInstanceFiles(_ context.Context, req *connect.Request[skerryv1.ListInstanceFilesRequest]) (*connect.Response[skerryv1.ListInstanceFilesResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, err := s.treeAt(req.Header(), req.Msg.GetInstanceId(), req.Msg.GetPath())
	if err != nil {
		return nil, err
	}
	out := &skerryv1.ListInstanceFilesResponse{}
	for _, name := range t.names {
		out.Entries = append(out.Entries, &skerryv1.InstanceFile{Name: name})
	}
	return connect.NewResponse(out), nil
}

// WriteInstanceFile implements InstanceFileServiceHandler. It keeps only the file's name.
func (s instances) WriteInstanceFile(_ context.Context, req *connect.Request[skerryv1.WriteInstanceFileRequest]) (*connect.Response[skerryv1.WriteInstanceFileResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, err := s.treeAt(req.Header(), req.Msg.GetInstanceId(), path.Dir(req.Msg.GetPath()))
	if err != nil {
		return nil, err
	}
	t.names = append(t.names, path.Base(req.Msg.GetPath()))
	return connect.NewResponse(&skerryv1.WriteInstanceFileResponse{}), nil
}
