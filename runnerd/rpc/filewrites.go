package rpc

import (
	"context"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/base/filetime"
	"skerry.internal/internal/format/makefile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

// WriteFile implements FileService.
func (s files) WriteFile(ctx context.Context, req *connect.Request[skerryv1.WriteFileRequest]) (*connect.Response[skerryv1.WriteFileResponse], error) {
	content := req.Msg.GetData()
	if text := req.Msg.GetText(); text != "" {
		content = []byte(text)
	}
	if len(content) > maxWrite {
		return nil, problem.Limit("content", "8388608 bytes", "").Suggest("use %s", action.UploadFile)
	}
	w, err := workspaceOf(ctx, s.workspaces, req.Header())
	if err != nil {
		return nil, err
	}
	write := workspace.Write{Path: req.Msg.Path, IfExists: req.Msg.IfExists, Mode: req.Msg.Mode}
	if _, err := w.Check(write); err != nil {
		return nil, err
	}
	staged, err := w.Stage()
	if err != nil {
		return nil, err
	}
	defer func() { _ = staged.Close() }()
	file, snapshot, err := changeFile(ctx, w, req.Msg.GetConcurrent(), write.Path, "write:"+write.Path, func() (err error) {
		if text := req.Msg.GetText(); text != "" {
			if content, err = w.EncodeText(ctx, write, text, req.Msg.Encoding); err != nil {
				return err
			}
		}
		if _, err := staged.Write(content); err != nil {
			return err
		}
		return staged.Install(ctx, write)
	})
	return answer(&skerryv1.WriteFileResponse{BytesWritten: uint64(len(content)), File: file, Snapshot: snapshot}, err)
}

// changeFile takes the workspace's lease, has the file at asked put in and commits,
// with source as what made it.
func changeFile(ctx context.Context, w *workspace.Workspace, concurrent bool, asked, source string, put func() error) (*skerryv1.FileInfo, *skerryv1.Snapshot, error) {
	release, err := lease(ctx, w, fileWrite(concurrent))
	if err != nil {
		return nil, nil, err
	}
	defer release()
	if err := put(); err != nil {
		return nil, nil, err
	}
	// The file is in its place: the commit goes on though the caller leaves.
	committed, err := w.Commit(context.WithoutCancel(ctx), source)
	if err != nil {
		return nil, nil, problem.New(connect.CodeInternal, problem.StoreFailed, "",
			"the file was written but not committed").
			Suggest("the file is in the workspace; %s to commit it", action.RepairWorkspace).Because(err)
	}
	v, err := w.View(ctx, "")
	if err != nil {
		return nil, nil, err
	}
	// put has checked the path.
	entry, path, err := v.WithSensitive().Lookup(ctx, asked, false)
	if err != nil && len(w.Running.IDs()) > 0 { // one of them has already moved or removed it
		return &skerryv1.FileInfo{Path: workspace.Display(asked), Type: "file"}, committed.Snapshot, nil //nolint:nilerr // the write succeeded
	}
	if err != nil {
		return nil, nil, err
	}
	return workspace.FileInfo(path, entry), committed.Snapshot, nil
}

// UploadFile implements FileService. The content is received beside the
// workspace, which is held only to put it in.
func (s files) UploadFile(ctx context.Context, stream *connect.ClientStream[skerryv1.UploadFileRequest]) (*connect.Response[skerryv1.UploadFileResponse], error) {
	if !stream.Receive() {
		return nil, streamEnd(stream.Err())
	}
	header := stream.Msg().GetHeader()
	if header == nil {
		return nil, problem.Invalid("header", "send the header in the first message", "is missing")
	}
	w, err := workspaceOf(ctx, s.workspaces, stream.RequestHeader())
	if err != nil {
		return nil, err
	}
	if _, err := includesSensitive(stream.RequestHeader(), header); err != nil {
		return nil, err
	}
	data := &uploadReader{stream: stream}
	if header.Archive {
		return uploadArchive(ctx, w, header, data)
	}
	if len(header.DeletePaths) > 0 {
		return nil, problem.Invalid("deletePaths", "set archive, or leave it out", "applies only to an archive")
	}
	write := workspace.Write{Path: header.Path, IfExists: header.IfExists, Mode: header.Mode, Sensitive: header.IncludeSensitive}
	if header.Digest != "" {
		if write.Digest, err = cas.ParseDigest(header.Digest); err != nil {
			return nil, problem.Invalid("digest", "use sha256: and 64 hex digits", "is not a digest")
		}
	}
	if _, err := w.Check(write); err != nil {
		return nil, err
	}
	if err := w.Admit(ctx); err != nil { // before the content takes space
		return nil, err
	}
	staged, err := w.Stage()
	if err != nil {
		return nil, err
	}
	defer func() { _ = staged.Close() }()
	if err := staged.Expect(ctx, write, header.GetSizeHint()); err != nil {
		return nil, err
	}
	if _, err := io.CopyBuffer(staged, data, make([]byte, downloadChunk)); err != nil {
		return nil, err
	}
	received := staged.Bytes
	file, snapshot, err := changeFile(ctx, w, header.GetConcurrent(), write.Path, "upload:"+write.Path, func() error {
		err := staged.Install(ctx, write)
		if err == nil && header.Modified != nil {
			keepOutdated(w, write, header.Modified.AsTime())
		}
		return err
	})
	return answer(&skerryv1.UploadFileResponse{BytesWritten: uint64(received), File: file, Snapshot: snapshot}, err)
}

// keepOutdated gives an uploaded file its original time if it is an outdated target of make.
func keepOutdated(w *workspace.Workspace, write workspace.Write, original time.Time) {
	file, err := w.Check(write)
	if err == nil && write.IfExists != workspace.IfExistsAppend {
		makefile.Destination{Dir: w.Tree()}.KeepOutdated([]filetime.File{{Path: file, Time: original, Changed: true}})
	}
}

func streamEnd(err error) error {
	if err == nil {
		return problem.Invalid("header", "send the header in the first message", "the stream is empty")
	}
	return err
}

// DeleteFile implements FileService.
func (s files) DeleteFile(ctx context.Context, req *connect.Request[skerryv1.DeleteFileRequest]) (*connect.Response[skerryv1.DeleteFileResponse], error) {
	w, err := workspaceOf(ctx, s.workspaces, req.Header())
	if err != nil {
		return nil, err
	}
	if err := w.Writable(); err != nil && w.Fenced() {
		return nil, err
	} else if err != nil {
		return answer(&skerryv1.DeleteFileResponse{}, w.Delete(req.Msg.Path, req.Msg.Recursive))
	}
	release, err := leaseAnyway(ctx, w, fileWrite(req.Msg.GetConcurrent()))
	if err != nil {
		return nil, err
	}
	defer release()
	if err := w.Delete(req.Msg.Path, req.Msg.Recursive); err != nil {
		return nil, err
	}
	committed, err := w.Commit(context.WithoutCancel(ctx), "delete:"+req.Msg.Path)
	if err != nil {
		return nil, problem.New(connect.CodeInternal, problem.StoreFailed, "", "the path was deleted but that is not committed").
			Suggest("%s to commit it", action.RepairWorkspace).Because(err)
	}
	return connect.NewResponse(&skerryv1.DeleteFileResponse{Snapshot: committed.Snapshot, Changes: committed.Changes}), nil
}

// EditFile implements FileService.
func (s files) EditFile(ctx context.Context, req *connect.Request[skerryv1.EditFileRequest]) (*connect.Response[skerryv1.EditFileResponse], error) {
	w, err := workspaceOf(ctx, s.workspaces, req.Header())
	if err != nil {
		return nil, err
	}
	edit := workspace.Edit{Path: req.Msg.Path, Old: req.Msg.OldString, New: req.Msg.NewString, All: req.Msg.ReplaceAll, Encoding: req.Msg.Encoding}
	if err := w.CheckEdit(edit); err != nil {
		return nil, err
	}
	var count int
	file, snapshot, err := changeFile(ctx, w, req.Msg.GetConcurrent(), edit.Path, "edit:"+edit.Path, func() (err error) {
		count, err = w.Edit(ctx, edit)
		return err
	})
	return answer(&skerryv1.EditFileResponse{Replacements: uint32(count), File: file, Snapshot: snapshot}, err)
}

// uploadArchive receives the whole archive before it takes the workspace's lease.
func uploadArchive(ctx context.Context, w *workspace.Workspace, h *skerryv1.UploadHeader, data io.Reader) (*connect.Response[skerryv1.UploadFileResponse], error) {
	if h.Path != "" || h.Mode != 0 || h.Digest != "" {
		return nil, problem.Invalid("archive", "put paths and modes in the archive's entries", "excludes path, mode and digest")
	}
	if !slices.Contains([]string{"", workspace.IfExistsError, workspace.IfExistsOverwrite}, h.IfExists) {
		return nil, problem.Invalid("ifExists", "use error or overwrite", "%.64q does not apply to a directory or to several files", h.IfExists)
	}
	archive, err := workspace.ImportArchive(ctx, w, data, h.IncludeSensitive)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	if h.KeepTimes {
		archive.KeepTimes()
	}
	release, err := lease(ctx, w, fileWrite(h.GetConcurrent()))
	if err != nil {
		return nil, err
	}
	defer release()
	ctx = context.WithoutCancel(ctx) // what is unpacked must be committed
	if err := archive.Delete(ctx, h.DeletePaths); err != nil {
		return nil, problem.New(connect.CodeInternal, problem.StoreFailed, "", "paths were deleted but that is not committed").
			Suggest("%s to commit it", action.RepairWorkspace).Because(err)
	}
	summary, err := archive.Install(ctx, h.IfExists == workspace.IfExistsOverwrite)
	if err != nil {
		return nil, err
	}
	committed, err := w.Commit(ctx, "upload:archive")
	if err != nil {
		return nil, problem.New(connect.CodeInternal, problem.StoreFailed, "", "the files were written but not committed").
			Suggest("%s to commit them", action.RepairWorkspace).Because(err)
	}
	res := &skerryv1.UploadFileResponse{BytesWritten: summary.FileBytes, Snapshot: committed.Snapshot, Archive: summary}
	if h.KeepTimes {
		res.KeptTimes = new(true)
	}
	return connect.NewResponse(res), nil
}
