package remote

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"skerry.internal/client"
	"skerry.internal/internal/api/apiretry"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Workspace reads committed files, and writes without waiting for running commands.
type Workspace struct {
	API *client.Client
	At  *skerryv1.WorkspaceSelector

	sensitive bool // downloads include paths such as .git/config
}

// ByID returns a workspace of the client's agent or of a descendant.
func ByID(api *client.Client, id string) Workspace {
	return Workspace{API: api, At: &skerryv1.WorkspaceSelector{Id: id}}
}

// Read returns a file of up to limit bytes. For the name "", it returns the workspace as a tar archive.
func (w Workspace) Read(ctx context.Context, name string, limit int) (data []byte, err error) {
	err = w.download(ctx, name, name == "", func(_ *skerryv1.FileInfo, r io.Reader) (err error) {
		data, err = io.ReadAll(io.LimitReader(r, int64(limit)+1))
		return err
	})
	if len(data) > limit {
		return nil, problem.Limit("path", fmt.Sprintf("%d bytes", limit), "make "+cmp.Or(name, "the workspace")+" smaller")
	}
	return data, err
}

// CheckReadable returns why a file or directory cannot be read, if it cannot.
func (w Workspace) CheckReadable(ctx context.Context, name string) error {
	return w.download(ctx, name, true, func(*skerryv1.FileInfo, io.Reader) error { return nil })
}

// List returns the first page of the top directory.
func (w Workspace) List(ctx context.Context) (*skerryv1.ListFilesResponse, error) {
	return Call(ctx, w.API.Files.ListFiles, &skerryv1.ListFilesRequest{Workspace: w.At, Live: new(false), SkipIgnored: new(false)})
}

// Clear empties a workspace of the client's own agent. For a token without a shell, what
// DeleteFile refuses, such as .git, remains.
func (w Workspace) Clear(ctx context.Context) error {
	list, err := w.List(ctx)
	if err != nil || list.Snapshot == "" {
		return err
	}
	e, err := w.Run(ctx, "chmod -R u+rwX .; find . -mindepth 1 -delete", &skerryv1.RunOptions{})
	if problem.Of(err).GetReason() == problem.PermissionDenied {
		return w.deleteAll(ctx)
	}
	if err == nil && e.State != skerryv1.StateCompleted {
		return fmt.Errorf("execution %s: %s", e.Id, e.State)
	}
	return err
}

func (w Workspace) deleteAll(ctx context.Context) error {
	for deleted := true; deleted; {
		list, err := w.List(ctx)
		if err != nil {
			return err
		}
		deleted = false
		for _, f := range list.Files {
			_, err := Call(ctx, w.API.Files.DeleteFile, &skerryv1.DeleteFileRequest{Workspace: w.At, Path: f.Path, Recursive: true})
			deleted = deleted || err == nil
		}
	}
	return nil
}

// Run runs a command once, as the client's agent and without a network, and waits for its end.
func (w Workspace) Run(ctx context.Context, command string, o *skerryv1.RunOptions) (*skerryv1.Execution, error) {
	o.Runner, o.IdempotencyKey, o.Network = w.At.GetRunner(), rand.Text(), skerryv1.NetworkNone
	started, err := Call(ctx, w.API.Executions.RunShell, &skerryv1.RunShellRequest{Command: command, Options: o})
	e := started.GetExecution()
	for err == nil && !skerryv1.Terminal(e.GetState()) {
		var res *skerryv1.GetExecutionResponse
		res, err = Call(ctx, w.API.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: e.GetId(), WaitMs: new(uint32(30000))})
		e = res.GetExecution()
	}
	return e, err
}

// CheckDir refuses a directory that Write or Copy would skip because a file or symlink
// is in its way. Its names must have no wildcards.
func (w Workspace) CheckDir(ctx context.Context, dir string) error {
	parent := ""
	for name := range strings.SplitSeq(path.Clean(dir), "/") {
		list, err := Call(ctx, w.API.Files.ListFiles, &skerryv1.ListFilesRequest{Workspace: w.At, Path: parent, Glob: name, Live: new(false), SkipIgnored: new(false)})
		parent = path.Join(parent, name)
		i := slices.IndexFunc(list.GetFiles(), func(f *skerryv1.FileInfo) bool { return f.Path == parent })
		if i < 0 {
			return err
		}
		if list.Files[i].Type != "dir" {
			return problem.Invalid("", "rename it", "%s is a %s, but results are stored in a directory of that name", parent, list.Files[i].Type)
		}
	}
	return nil
}

// Write replaces files in one commit.
func (w Workspace) Write(ctx context.Context, files map[string][]byte) error {
	var archive bytes.Buffer
	if err := WriteTar(&archive, files); err != nil {
		return err
	}
	return RetryIf(ctx, apiretry.Repeatable, func() error {
		return w.upload(ctx, &skerryv1.UploadHeader{Archive: true}, func(out io.Writer) error {
			_, err := out.Write(archive.Bytes())
			return err
		})
	})
}

// Copy streams a file or directory to another workspace. Unlike a transfer, it needs
// no permission, does not wait for the target's commands and adds nothing to an inbox.
// It includes sensitive paths if both tokens and the runner allow that, so target must end in name.
func (w Workspace) Copy(ctx context.Context, name string, to Workspace, target string) error {
	all := w
	all.sensitive = true
	if err := all.copyTo(ctx, name, to, target); !strings.HasSuffix(problem.Of(err).GetField(), "includeSensitive") {
		return err
	}
	return w.copyTo(ctx, name, to, target)
}

func (w Workspace) copyTo(ctx context.Context, name string, to Workspace, target string) error {
	return w.download(ctx, name, true, func(info *skerryv1.FileInfo, r io.Reader) error {
		if info.GetType() == "dir" {
			return to.upload(ctx, &skerryv1.UploadHeader{Archive: true, IncludeSensitive: w.sensitive}, func(out io.Writer) error { return rebase(out, r, target) })
		}
		return to.upload(ctx, &skerryv1.UploadHeader{Path: target, Mode: info.GetMode(), IncludeSensitive: w.sensitive}, func(out io.Writer) error {
			_, err := io.Copy(out, r)
			return err
		})
	})
}
