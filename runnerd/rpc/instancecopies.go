package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/internal/linux/bindcopy"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancefiles"
)

func (s instanceFiles) readCopy(ctx context.Context, h http.Header, q *skerryv1.DownloadInstanceFileRequest, out io.Writer) error {
	x, err := s.submitter.instance(h, q.InstanceId)
	if err != nil {
		return err
	}
	if len(q.Copy.Paths) == 0 {
		identity, err := x.Mounts().IdentifyCopy(ctx, q.Copy.Volume)
		if err != nil {
			return err
		}
		return json.NewEncoder(out).Encode(identity)
	}
	var names bytes.Buffer
	add := bindcopy.Writer(&names)
	for _, name := range q.Copy.Paths {
		if !bindcopy.ValidName(string(name)) {
			return problem.Invalid("copy.paths", "use clean relative paths", "%.200q is not a path in the volume", name)
		}
		if err := add(bindcopy.Entry{Name: string(name)}, nil); err != nil {
			return err
		}
	}
	op := layer.ListCopy
	if q.Copy.Content {
		op = layer.FetchCopy
	}
	return instancefiles.AccessCopy(ctx, x, q.Copy.Volume, op, &names, out)
}

func (s instanceFiles) writeCopy(ctx context.Context, h http.Header, q *skerryv1.WriteInstanceFileRequest, next func() ([]byte, error)) (uint64, error) {
	x, err := s.submitter.instance(h, q.InstanceId)
	if err != nil {
		return 0, err
	}
	if err := s.submitter.checkInstanceAccess(h, x); err != nil {
		return 0, err
	}
	in := &copyUpload{rest: q.Data, next: next, admit: func() error {
		return s.submitter.engine.Instances.Admit(ctx, nil, h.Get(skerryv1.HeaderAgent))
	}}
	err = instancefiles.AccessCopy(ctx, x, q.Copy, layer.ApplyCopy, in, nil)
	return in.size, err
}

// admitEvery is how many bytes of an upload pass between checks of the free space. The brake only stops processes.
const admitEvery = 16 << 20

// copyUpload reads the data of an upload's messages.
type copyUpload struct {
	rest           []byte
	next           func() ([]byte, error)
	admit          func() error
	size, admitted uint64
}

func (u *copyUpload) Read(p []byte) (n int, err error) {
	if u.size-u.admitted > admitEvery {
		u.admitted, err = u.size, u.admit()
	}
	for len(u.rest) == 0 && err == nil {
		u.rest, err = u.next()
	}
	if err != nil {
		return 0, err
	}
	n = copy(p, u.rest)
	u.rest, u.size = u.rest[n:], u.size+uint64(n)
	return n, nil
}

// copyDownload sends each write as a message.
type copyDownload struct {
	to *connect.ServerStream[skerryv1.DownloadInstanceFileResponse]
}

func (d copyDownload) Write(data []byte) (int, error) {
	return len(data), d.to.Send(&skerryv1.DownloadInstanceFileResponse{Data: data})
}
