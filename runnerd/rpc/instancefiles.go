package rpc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net/http"
	"strings"
	"syscall"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/instancefs"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/runnerd/internal/instances"
)

// Limits of the messages of InstanceFileService.
const (
	maxInstanceWrite = 8 << 20
	instanceChunk    = 256 << 10
	// maxListingEntry is more than a listed name and target take.
	maxListingEntry = 2 << 10
)

type instanceFiles struct {
	skerryv1connect.UnimplementedInstanceFileServiceHandler
	submitter *submitter
}

// instancePath is a request that names a file.
type instancePath interface {
	GetInstanceId() string
	GetPath() string
	GetUser() string
}

func (s instanceFiles) call(ctx context.Context, h http.Header, q instancePath, call instances.FileCall) error {
	if q.GetPath() == "" {
		return problem.Invalid("path", "name a file or directory, such as /tmp", "is empty")
	}
	if err := cmp.Or(checkInstancePath("path", q.GetPath()), checkUser("user", q.GetUser())); err != nil {
		return err
	}
	x, err := s.submitter.instance(h, q.GetInstanceId())
	if err != nil {
		return err
	}
	if call.Path, call.User = q.GetPath(), q.GetUser(); call.Send != nil { // a written file can be a program's input
		err = s.submitter.checkInstanceNetwork(h, x)
	} else if call.User == "" && x.Status().RootMode != "none" {
		call.User = "0"
	}
	if err != nil {
		return err
	}
	return x.Files(ctx, call)
}

// ListInstanceFiles implements InstanceFileService.
func (s instanceFiles) ListInstanceFiles(ctx context.Context, req *connect.Request[skerryv1.ListInstanceFilesRequest]) (*connect.Response[skerryv1.ListInstanceFilesResponse], error) {
	limit, err := limited("limit", req.Msg.Limit, 1000, 10_000)
	if err := cmp.Or(err, checkInstancePath("after", req.Msg.After)); err != nil {
		return nil, err
	}
	out := &skerryv1.ListInstanceFilesResponse{}
	err = s.call(ctx, req.Header(), req.Msg, instances.FileCall{Request: instancefs.Request{Op: instancefs.List, Length: int64(limit), After: req.Msg.After},
		Receive: func(r io.Reader) error { return readListing(r, limit, out) }})
	return answer(out, err)
}

// readListing decodes one file at a time, because the instance may send anything.
func readListing(r io.Reader, limit int, out *skerryv1.ListInstanceFilesResponse) error {
	for d := json.NewDecoder(io.LimitReader(r, int64(limit+32)*maxListingEntry)); ; {
		var f instancefs.File
		switch err := d.Decode(&f); {
		case errors.Is(err, io.EOF) && out.File != nil:
			return nil
		case err != nil:
			return err
		case out.File == nil:
			out.File = instanceFile(f)
		case len(out.Entries) == limit:
			out.Truncated = true
			return nil
		default:
			out.Entries = append(out.Entries, instanceFile(f))
		}
	}
}

func instanceFile(f instancefs.File) *skerryv1.InstanceFile {
	kind := cmp.Or(map[uint32]string{syscall.S_IFREG: "file", syscall.S_IFDIR: "directory", syscall.S_IFLNK: "symlink"}[f.Mode&syscall.S_IFMT], "other")
	return &skerryv1.InstanceFile{Name: f.Name, Type: kind, Size: uint64(max(f.Size, 0)), Mode: f.Mode & 0o7777, Uid: f.UID, Gid: f.GID,
		Modified: timestamppb.New(f.Modified), Target: strings.ToValidUTF8(f.Target, "\uFFFD")}
}

// DownloadInstanceFile implements InstanceFileService.
func (s instanceFiles) DownloadInstanceFile(ctx context.Context, req *connect.Request[skerryv1.DownloadInstanceFileRequest], out *connect.ServerStream[skerryv1.DownloadInstanceFileResponse]) error {
	q := req.Msg
	op := instancefs.Request{Op: instancefs.Read, Offset: int64(min(q.Offset, math.MaxInt64)), Length: int64(min(q.Length, math.MaxInt64))}
	if q.Archive {
		if op.Op = instancefs.Pack; q.Offset != 0 || q.Length != 0 {
			return problem.Invalid("archive", "leave out offset and length", "is set together with a range")
		}
	}
	return s.call(ctx, req.Header(), q, instances.FileCall{Request: op, Receive: func(r io.Reader) error {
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
}

// write sends the header's data, and then that of next until it returns io.EOF.
func (s instanceFiles) write(ctx context.Context, h http.Header, q *skerryv1.WriteInstanceFileRequest, next func() ([]byte, error)) (size uint64, err error) {
	op := instancefs.Request{Op: instancefs.Write, Mode: q.Mode}
	switch {
	case q.Mode > 0o7777:
		return 0, problem.Invalid("mode", "use permission bits, such as 420 for 0644", "%#o is not a mode", q.Mode)
	case len(q.Data) > maxInstanceWrite:
		return 0, problem.Limit("data", "8 MiB", "upload the file as a stream")
	case q.Archive:
		op.Op = instancefs.Unpack
	}
	if err := s.submitter.engine.Instances.Admit(ctx, nil, h.Get(skerryv1.HeaderAgent)); err != nil {
		return 0, err
	}
	err = s.call(ctx, h, q, instances.FileCall{Request: op, Send: func(w io.Writer) (err error) {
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
	return size, err
}

// WriteInstanceFile implements InstanceFileService.
func (s instanceFiles) WriteInstanceFile(ctx context.Context, req *connect.Request[skerryv1.WriteInstanceFileRequest]) (*connect.Response[skerryv1.WriteInstanceFileResponse], error) {
	size, err := s.write(ctx, req.Header(), req.Msg, func() ([]byte, error) { return nil, io.EOF })
	return answer(&skerryv1.WriteInstanceFileResponse{Size: size}, err)
}

// UploadInstanceFile implements InstanceFileService.
func (s instanceFiles) UploadInstanceFile(ctx context.Context, in *connect.ClientStream[skerryv1.UploadInstanceFileRequest]) (*connect.Response[skerryv1.UploadInstanceFileResponse], error) {
	if !in.Receive() || in.Msg().Header == nil {
		return nil, cmp.Or(in.Err(), error(problem.Invalid("header", "set it in the first message", "is missing")))
	}
	header := in.Msg().Header
	header.Data = append(header.Data, in.Msg().Data...)
	size, err := s.write(ctx, in.RequestHeader(), header, func() ([]byte, error) {
		if in.Receive() {
			return in.Msg().Data, nil
		}
		if err := in.Err(); err != nil { // which may wrap io.EOF
			return nil, problem.Invalid("data", "upload it again", "the upload broke off")
		}
		return nil, io.EOF
	})
	return answer(&skerryv1.UploadInstanceFileResponse{Size: size}, err)
}
