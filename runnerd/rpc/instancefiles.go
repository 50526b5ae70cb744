package rpc

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancefiles"
)

// Limits of the messages of InstanceFileService.
const (
	maxInstanceWrite = 8 << 20
	instanceChunk    = 256 << 10
	maxAttributeName = 250
)

type instanceFiles struct{ submitter *submitter }

// instancePath is a request that names a file.
type instancePath interface {
	GetInstanceId() string
	GetPath() string
	GetUser() string
	GetAsRoot() bool
}

// call returns the absolute path.
func (s instanceFiles) call(ctx context.Context, h http.Header, q instancePath, writes bool, call instancefiles.Call) (string, error) {
	if q.GetPath() == "" && call.Op != instancefs.ReadWatch && call.Op != instancefs.EndWatch {
		return "", problem.Invalid("path", "name a file or directory, such as /tmp", "is empty")
	}
	if err := cmp.Or(checkInstancePath("path", q.GetPath()), checkUser("user", q.GetUser())); err != nil {
		return "", err
	}
	x, err := s.submitter.instance(h, q.GetInstanceId())
	if err == nil && writes { // a written file can be a program's input
		err = s.submitter.checkInstanceAccess(h, x)
	}
	if err != nil {
		return "", err
	}
	hasRoot := x.Status().RootMode != "none"
	if q.GetAsRoot() && !hasRoot {
		return "", problem.Invalid("asRoot", "leave it out, or start an instance from an image", "an instance without an image has no root")
	}
	call.Path, call.User, call.Give = q.GetPath(), q.GetUser(), writes && q.GetAsRoot()
	call.AsRoot = q.GetAsRoot() || !writes && call.User == "" && hasRoot
	return call.Run(ctx, x)
}

// ListInstanceFiles implements InstanceFileService.
func (s instanceFiles) ListInstanceFiles(ctx context.Context, req *connect.Request[skerryv1.ListInstanceFilesRequest]) (*connect.Response[skerryv1.ListInstanceFilesResponse], error) {
	limit, err := limited("limit", req.Msg.Limit, 1000, 10_000)
	if err := cmp.Or(err, checkInstancePath("after", req.Msg.After)); err != nil {
		return nil, err
	}
	op := instancefs.Request{Op: instancefs.List, Length: int64(limit), After: req.Msg.After, Depth: int(req.Msg.Depth)}
	if req.Msg.OnlyPath {
		op.Op = instancefs.Stat
	}
	out := &skerryv1.ListInstanceFilesResponse{}
	_, err = s.call(ctx, req.Header(), req.Msg, false, instancefiles.Call{Request: op, Receive: func(r io.Reader) error { return readListing(r, limit, out) }})
	return answer(out, err)
}

// ChangeInstanceFile implements InstanceFileService.
func (s instanceFiles) ChangeInstanceFile(ctx context.Context, req *connect.Request[skerryv1.ChangeInstanceFileRequest]) (*connect.Response[skerryv1.ChangeInstanceFileResponse], error) {
	q := req.Msg
	switch {
	case q.Action != instancefs.Mkdir && q.Action != instancefs.Move && q.Action != instancefs.Remove:
		return nil, problem.Invalid("action", "use mkdir, move or remove", "%.64q is not an action", q.Action)
	case (q.Action == instancefs.Move) != (q.Destination != ""):
		return nil, problem.Invalid("destination", "set it for a move, and for no other action", "does not match the action %s", q.Action)
	}
	if err := checkInstancePath("destination", q.Destination); err != nil {
		return nil, err
	}
	out := &skerryv1.ChangeInstanceFileResponse{}
	_, err := s.call(ctx, req.Header(), q, true, instancefiles.Call{Request: instancefs.Request{Op: q.Action, Destination: q.Destination}, Receive: func(r io.Reader) error {
		return readLines(r, func(f *instancefs.File) { out.File = instanceFile(f) })
	}})
	return answer(out, err)
}

var watchPattern = lazyre.New(`^[A-Z2-7]{26}$`)

// WatchInstanceFiles implements InstanceFileService.
func (s instanceFiles) WatchInstanceFiles(ctx context.Context, req *connect.Request[skerryv1.WatchInstanceFilesRequest]) (*connect.Response[skerryv1.WatchInstanceFilesResponse], error) {
	q := req.Msg
	ms, err := limited("waitMs", q.WaitMs, 0, int(MaxWait.Milliseconds()))
	op := instancefs.Request{Op: instancefs.ReadWatch, Watch: q.WatchId, Wait: time.Duration(ms) * time.Millisecond, Recursive: q.Recursive, Describe: q.Describe}
	switch {
	case err != nil:
		return nil, err
	case (q.Path == "") == (q.WatchId == "") || q.End && q.WatchId == "":
		return nil, problem.Invalid("watchId", "set path to start a watch, or watchId to read or end one", "does not match path and end")
	case q.WatchId == "":
		op.Op, op.Watch = instancefs.StartWatch, rand.Text()
	case !watchPattern.MatchString(q.WatchId):
		e := problem.New(connect.CodeNotFound, problem.NotFound, "use the ID that starting the watch returned", "there is no such watch")
		e.Field = "watchId"
		return nil, e
	case q.End:
		op.Op = instancefs.EndWatch
	}
	out := &skerryv1.WatchInstanceFilesResponse{WatchId: op.Watch}
	_, err = s.call(ctx, req.Header(), q, false, instancefiles.Call{Request: op, Receive: func(r io.Reader) error { return readEvents(r, out) }})
	return answer(out, err)
}

// DownloadInstanceFile implements InstanceFileService.
func (s instanceFiles) DownloadInstanceFile(ctx context.Context, req *connect.Request[skerryv1.DownloadInstanceFileRequest], out *connect.ServerStream[skerryv1.DownloadInstanceFileResponse]) error {
	q := req.Msg
	if q.Copy != nil {
		return s.readCopy(ctx, req.Header(), q, copyDownload{out})
	}
	op := instancefs.Request{Op: instancefs.Read, Offset: int64(min(q.Offset, math.MaxInt64)), Length: int64(min(q.Length, math.MaxInt64))}
	if q.Archive {
		if op.Op = instancefs.Pack; q.Offset != 0 || q.Length != 0 {
			return problem.Invalid("archive", "leave out offset and length", "is set together with a range")
		}
	}
	_, err := s.call(ctx, req.Header(), q, false, instancefiles.Call{Request: op, Receive: func(r io.Reader) error {
		for buf := make([]byte, instanceChunk); ; {
			n, err := io.ReadFull(r, buf)
			if n > 0 {
				if err := out.Send(&skerryv1.DownloadInstanceFileResponse{Data: buf[:n]}); err != nil {
					return err
				}
			}
			if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
				return nil
			} else if err != nil {
				return err
			}
		}
	}})
	return err
}

// checkWrite returns the operation.
func checkWrite(q *skerryv1.WriteInstanceFileRequest) (op instancefs.Request, err error) {
	op = instancefs.Request{Op: instancefs.Write, Mode: q.Mode, Attributes: q.Attributes}
	size := 0
	for name, value := range q.Attributes {
		if size += len(name) + len(value); name == "" || len(name) > maxAttributeName || strings.ContainsRune(name, 0) {
			return op, problem.Invalid("attributes", fmt.Sprintf("use names of 1 to %d bytes without NUL", maxAttributeName), "%.64q is not a name", name)
		}
	}
	switch {
	case q.Mode > 0o7777:
		err = problem.Invalid("mode", "use permission bits, such as 420 for 0644", "%#o is not a mode", q.Mode)
	case len(q.Data) > maxInstanceWrite:
		err = problem.Limit("data", "8 MiB", "upload the file as a stream")
	case size > instancefs.MaxAttributes:
		err = problem.Limit("attributes", "4 KiB", "store large values in a file")
	case q.Archive && size > 0:
		err = problem.Invalid("attributes", "leave them out", "are set for an archive")
	case q.Archive:
		op.Op = instancefs.Unpack
	}
	return op, err
}

// write sends the header's data, and then that of next until it returns io.EOF.
func (s instanceFiles) write(ctx context.Context, h http.Header, q *skerryv1.WriteInstanceFileRequest, next func() ([]byte, error)) (size uint64, path string, err error) {
	op, err := checkWrite(q)
	if err == nil {
		err = s.submitter.engine.Instances.Admit(ctx, nil, h.Get(skerryv1.HeaderAgent))
	}
	if err != nil {
		return 0, "", err
	}
	if q.Copy != "" {
		size, err = s.writeCopy(ctx, h, q, next)
		return size, "", err
	}
	path, err = s.call(ctx, h, q, true, instancefiles.Call{Request: op, Send: func(w io.Writer) (err error) {
		for data := q.Data; err == nil; data, err = next() {
			if size += uint64(len(data)); len(data) == 0 {
				continue
			}
			if err := instancefs.WriteFrame(w, data); err != nil {
				return err
			}
		}
		if !errors.Is(err, io.EOF) {
			return err
		}
		return instancefs.WriteFrame(w, nil)
	}})
	return size, path, err
}

// WriteInstanceFile implements InstanceFileService.
func (s instanceFiles) WriteInstanceFile(ctx context.Context, req *connect.Request[skerryv1.WriteInstanceFileRequest]) (*connect.Response[skerryv1.WriteInstanceFileResponse], error) {
	size, path, err := s.write(ctx, req.Header(), req.Msg, func() ([]byte, error) { return nil, io.EOF })
	return answer(&skerryv1.WriteInstanceFileResponse{Size: size, Path: path}, err)
}

// UploadInstanceFile implements InstanceFileService.
func (s instanceFiles) UploadInstanceFile(ctx context.Context, in *connect.ClientStream[skerryv1.UploadInstanceFileRequest]) (*connect.Response[skerryv1.UploadInstanceFileResponse], error) {
	if !in.Receive() || in.Msg().Header == nil {
		return nil, cmp.Or(in.Err(), error(problem.Invalid("header", "set it in the first message", "is missing")))
	}
	header := in.Msg().Header
	header.Data = append(header.Data, in.Msg().Data...)
	size, path, err := s.write(ctx, in.RequestHeader(), header, func() ([]byte, error) {
		if in.Receive() {
			return in.Msg().Data, nil
		}
		if err := in.Err(); err != nil { // which may wrap io.EOF
			return nil, problem.Invalid("data", "upload it again", "the upload broke off")
		}
		return nil, io.EOF
	})
	return answer(&skerryv1.UploadInstanceFileResponse{Size: size, Path: path}, err)
}
