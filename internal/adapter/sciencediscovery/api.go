package sciencediscovery

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/api/apiretry"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// hold is how long a request waits for the cluster. The client gives up after 10 s.
	hold     = 8 * time.Second
	forever  = time.Duration(math.MaxInt64)
	longPoll = uint32(20_000)
)

type method[In, Out any] = func(context.Context, *connect.Request[In]) (*connect.Response[Out], error)

func reason(err error) string { return problem.Of(err).GetReason() }

func retryPolicy(patience time.Duration) apiretry.Policy {
	return apiretry.Policy{Patience: patience, Report: []string{problem.LimitExceeded}}
}

func transient(err error) bool { return retryPolicy(hold).Waits(err) }

// lacks reports that the cluster is too old for an option, which the listener then omits.
// Behind an older coordinator, a runner refuses includeSensitive with PERMISSION_DENIED.
func lacks(err error, option string) bool {
	return strings.HasSuffix(problem.Of(err).GetField(), option)
}

// withSensitive makes a file call that includes paths such as .git/config, if the runner can.
func withSensitive(try func(include bool) error) error {
	if err := try(true); !lacks(err, "includeSensitive") {
		return err
	}
	return try(false)
}

// retry repeats a function that is safe to repeat, for example during an election.
func retry(ctx context.Context, patience time.Duration, try func() error) error {
	return retryPolicy(patience).Do(ctx, try)
}

func callWithin[In, Out any](ctx context.Context, patience time.Duration, m method[In, Out], req *In) (out *Out, err error) {
	err = retry(ctx, patience, func() error {
		res, err := m(ctx, connect.NewRequest(req))
		if err == nil {
			out = res.Msg
		}
		return err
	})
	return out, err
}

func call[In, Out any](ctx context.Context, m method[In, Out], req *In) (*Out, error) {
	return callWithin(ctx, hold, m, req)
}

func awaitExecution(ctx context.Context, api *client.Client, id string) (*skerryv1.Execution, error) {
	for {
		res, err := callWithin(ctx, forever, api.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: id, WaitMs: new(longPoll)})
		if err != nil || skerryv1.Terminal(res.Execution.GetState()) {
			return res.GetExecution(), err
		}
	}
}

// upload sends what write produces. Nothing is committed if write fails.
func upload(ctx context.Context, api *client.Client, header *skerryv1.UploadHeader, write func(io.Writer) error) error {
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	out := api.Files.UploadFile(ctx)
	err := out.Send(&skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Header{Header: header}})
	if err == nil || errors.Is(err, io.EOF) {
		err = write(uploadWriter(out.Send))
	}
	if err == nil || errors.Is(err, errResponded) {
		_, err = out.CloseAndReceive()
	}
	return err
}

var errResponded = errors.New("the server has ended the upload")

type uploadWriter func(*skerryv1.UploadFileRequest) error

// Write implements io.Writer.
func (send uploadWriter) Write(data []byte) (int, error) {
	for chunk := range slices.Chunk(data, 256<<10) {
		if err := send(&skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Data{Data: chunk}}); errors.Is(err, io.EOF) {
			return 0, errResponded
		} else if err != nil {
			return 0, err
		}
	}
	return len(data), nil
}

// download opens a file of a snapshot, or a live one if snapshot is empty. The
// stream ends with ctx.
func download(ctx context.Context, api *client.Client, snapshot, path string) (stream, error) {
	var in *connect.ServerStreamForClient[skerryv1.DownloadFileResponse]
	err := retry(ctx, hold, func() error {
		return withSensitive(func(include bool) (err error) {
			in, err = api.Files.DownloadFile(ctx, connect.NewRequest(&skerryv1.DownloadFileRequest{Path: "./" + path, Snapshot: snapshot, Live: new(snapshot == ""), IncludeSensitive: include}))
			if err == nil && !in.Receive() {
				err = cmp.Or(in.Err(), in.Close(), io.ErrUnexpectedEOF)
			}
			return err
		})
	})
	if err != nil {
		return stream{}, err
	}
	return stream{in.Msg().GetHeader().GetSize(), func(w io.Writer) error {
		defer func() { _ = in.Close() }()
		for in.Receive() {
			if _, err := w.Write(in.Msg().GetData()); err != nil {
				return err
			}
		}
		return in.Err()
	}}, nil
}

// allEntries returns all pages of a list, sorted by path.
func allEntries(ctx context.Context, api *client.Client, req *skerryv1.ListFilesRequest) (found []*skerryv1.FileInfo, err error) {
	err = withSensitive(func(include bool) error {
		for req.IncludeSensitive = include; ; {
			res, err := call(ctx, api.Files.ListFiles, req)
			if err != nil {
				return err
			}
			found = append(found, res.Files...)
			if req.PageToken = res.NextPageToken; req.PageToken == "" {
				return nil
			}
		}
	})
	slices.SortFunc(found, byPath)
	return found, err
}

func byPath(a, b *skerryv1.FileInfo) int { return strings.Compare(a.Path, b.Path) }

func irregular(f *skerryv1.FileInfo) bool { return f.Type != "file" }

func regularFiles(ctx context.Context, api *client.Client, req *skerryv1.ListFilesRequest) ([]*skerryv1.FileInfo, error) {
	found, err := allEntries(ctx, api, req)
	return slices.DeleteFunc(found, irregular), err
}

// listing lists a snapshot, or the live files if snapshot is empty.
func listing(snapshot, dir string, recursive bool) *skerryv1.ListFilesRequest {
	return &skerryv1.ListFilesRequest{Snapshot: snapshot, Live: new(snapshot == ""), Path: "./" + dir, Recursive: recursive}
}

// unlistable reports that a path is missing or not a directory.
func unlistable(err error) bool {
	return problem.Of(err).GetField() == "path" && !transient(err)
}

// statEntries returns those of paths that exist.
func statEntries(ctx context.Context, api *client.Client, snapshot string, paths []string) (map[string]*skerryv1.FileInfo, error) {
	dirs, found := map[string][]string{}, map[string]*skerryv1.FileInfo{}
	for _, p := range paths {
		dirs[path.Dir(p)] = append(dirs[path.Dir(p)], p)
	}
	for dir, wanted := range dirs {
		entries, err := allEntries(ctx, api, listing(snapshot, dir, false))
		if err != nil && !unlistable(err) {
			return nil, err
		}
		for _, f := range entries {
			if slices.Contains(wanted, f.Path) {
				found[f.Path] = f
			}
		}
	}
	return found, nil
}
