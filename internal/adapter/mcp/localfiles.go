package mcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/filecopy"
	"skerry.internal/internal/api/wspath"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

type overwriteArgs struct {
	IfExists string `json:"if_exists,omitempty" enum:"error,overwrite" jsonschema:"What to do if a different file exists at the destination. Default: error."`
}

func (a overwriteArgs) overwrite() bool { return a.IfExists == "overwrite" }

type uploadArgs struct {
	LocalPath      string `json:"local_path" bytes:"4096" jsonschema:"File or directory on the person's machine: absolute, or relative to the first allowed directory."`
	Path           string `json:"path,omitempty" jsonschema:"Path of the copy in the workspace. A directory's contents go directly into it. Default: the same name, in the workspace root."`
	IncludeIgnored bool   `json:"include_ignored,omitempty" jsonschema:"For a directory: also copy what git ignores."`
	overwriteArgs
	concurrentArgs
}

type downloadArgs struct {
	Path        string `json:"path,omitempty" jsonschema:"File or directory in the workspace. Set exactly one of path, name and artifact_id."`
	Name        string `json:"name,omitempty" jsonschema:"Artifact name within the project, to download an artifact instead."`
	ID          string `json:"artifact_id,omitempty" jsonschema:"Artifact ID, instead of name. local_path must then name a file."`
	Version     uint32 `json:"version,omitempty" min:"1" max:"2147483648" jsonschema:"Version of the artifact. Default: the latest."`
	LocalPath   string `json:"local_path,omitempty" bytes:"4096" jsonschema:"Path of the copy: absolute, or relative to the first allowed directory. A directory's contents go directly into it. Default: the same name, in that directory."`
	SkipIgnored bool   `json:"skip_ignored,omitempty" jsonschema:"For a directory: leave out what its .gitignore files exclude."`
	overwriteArgs
}

// localFiles copies between the workspace and the machine of a stdio server.
type localFiles struct {
	dirs     *filecopy.Allowed
	cacheDir string
}

// tools are not in the package's list, so a coordinator neither knows nor serves them.
func (l localFiles) tools() []tool {
	return []tool{{
		name: "download_files", title: "Download to the person's machine", toolset: "files", permission: skerryv1.PermissionFiles, effect: idempotent,
		description: "Copy a committed workspace file or directory (path), or an artifact (name), to the person's machine. Use this to deliver plots, tables and other results of any size or format; " +
			"the content does not pass through you, so do not print it or encode it as base64. Sensitive paths and symlinks are left out, and nothing is deleted.",
		handler: typed(l.download),
	}, {
		name: "upload_files", title: "Upload from the person's machine", toolset: "files", permission: skerryv1.PermissionFiles, effect: idempotent,
		description: "Copy a file or directory from the person's machine into the workspace and commit it. Use this instead of write_file or base64 for files that exist there, of any size or format; " +
			"the content does not pass through you. For a directory, only changes are sent, ignored and sensitive paths such as .git are left out, and nothing is deleted.",
		handler: typed(l.upload),
	}}
}

func (l localFiles) sync(c Clients, o filecopy.Options) filecopy.Sync {
	return filecopy.Sync{Options: o, API: filecopy.FilesAPI(c.API.Connection()), CacheDir: l.cacheDir}
}

func (l localFiles) upload(ctx context.Context, c Clients, a uploadArgs) (*result, error) {
	if a.LocalPath == "" {
		return nil, problem.Invalid("local_path", "name a file or directory, or . for the whole first directory", "is empty")
	}
	local, err := l.dirs.Open(a.LocalPath)
	if err != nil {
		return nil, err
	}
	defer local.Close()
	name := cmp.Or(baseName(a.LocalPath), filepath.Base(local.Path))
	s := l.sync(c, filecopy.Options{Overwrite: a.overwrite(), IncludeIgnored: a.IncludeIgnored})
	if s.Concurrent = a.Concurrent; local.IsDir() {
		dest := cmp.Or(a.Path, name)
		report, err := s.Push(ctx, local, dest)
		if err != nil {
			return nil, err
		}
		return copiedResult(report, "uploaded", local.Path, dest, "set include_ignored to copy them")
	}
	header := &skerryv1.UploadHeader{Path: a.Path, IfExists: a.IfExists, Concurrent: a.Concurrent}
	if a.Path == "" || strings.HasSuffix(a.Path, "/") || isWorkspaceDir(ctx, c, a.Path) {
		header.Path = strings.TrimSuffix(cmp.Or(a.Path, "."), "/") + "/" + name
	}
	return uploadFile(ctx, s.API, local, header)
}

func uploadFile(ctx context.Context, api filecopy.Files, local *filecopy.Local, header *skerryv1.UploadHeader) (*result, error) {
	f, info, err := local.Open()
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	header.Mode, header.SizeHint = uint32(info.Mode().Perm()), uint64(info.Size())
	res, err := filecopy.Upload(ctx, api, header, filecopy.Steady(f, local.Path))
	if errors.Is(err, filecopy.ErrChanged) {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.FileConflict, "repeat the call when nothing writes to it", "%s: changed while it was read, and was not copied", pathText(local.Path))
	} else if problem.Of(err).GetReason() == problem.AlreadyExists { // the runner also suggests appending
		return nil, problem.New(connect.CodeAlreadyExists, problem.AlreadyExists, "choose another path, or set if_exists to overwrite", "%s exists in the workspace", pathText(header.Path))
	} else if err != nil {
		return nil, err
	}
	return message(res, fmt.Sprintf("uploaded %s; %s", pathText(local.Path), committedText(res.File, res.Snapshot)))
}

// isWorkspaceDir leaves errors to the copy, which gets them too.
func isWorkspaceDir(ctx context.Context, c Clients, p string) bool {
	_, err := invoke(ctx, c.Files.ListFiles, &skerryv1.ListFilesRequest{Path: p, Limit: 1, Live: new(false)})
	return err == nil
}

// baseName is empty for a path that does not end in a name.
func baseName(p string) string {
	if name := path.Base(filepath.ToSlash(p)); name != "." && name != ".." && name != "/" && name != "~" {
		return name
	}
	return ""
}

func (l localFiles) download(ctx context.Context, c Clients, a downloadArgs) (*result, error) {
	switch {
	case (a.Path == "") == (a.Name+a.ID == ""):
		return nil, problem.Invalid("path", "use path for the workspace's files, with . for all of them, or name for an artifact; local_path names the copy", "exactly one of path, name and artifact_id is required")
	case a.Path == "":
		return l.downloadArtifact(ctx, c, a)
	case a.Version != 0:
		return nil, problem.Invalid("version", "remove it, or use name instead of path", "applies only to an artifact")
	}
	s := l.sync(c, filecopy.Options{Overwrite: a.overwrite(), IncludeIgnored: !a.SkipIgnored, SkipSymlinks: true})
	d, err := filecopy.OpenDownload(ctx, s.API, &skerryv1.DownloadFileRequest{Path: a.Path, Live: new(false)})
	if err == nil {
		defer d.Close()
		return l.save(ctx, a, fs.FileMode(d.Info.Mode&0o777), d.Running, func(w io.Writer) (*skerryv1.FileInfo, error) { return d.Info, d.CopyTo(w) })
	} else if problem.Of(err).GetReason() != problem.NotAFile {
		return nil, err
	}
	inside, _ := wspath.CutRoot(a.Path)
	local, err := l.dirs.Open(cmp.Or(a.LocalPath, "./"+baseName(inside)))
	if err != nil {
		return nil, err
	}
	defer local.Close()
	report, err := s.Pull(ctx, a.Path, local)
	if err != nil {
		return nil, err
	}
	return copiedResult(report, "downloaded", local.Path, a.Path, "omit skip_ignored to copy them")
}

func (l localFiles) downloadArtifact(ctx context.Context, c Clients, a downloadArgs) (*result, error) {
	selector, err := versionArgs{ID: a.ID, Name: a.Name, Version: a.Version}.selector()
	if err != nil {
		return nil, err
	}
	return l.save(ctx, a, 0o666, nil, func(w io.Writer) (*skerryv1.FileInfo, error) {
		v, err := filecopy.DownloadArtifact(ctx, skerryv1connect.NewArtifactServiceClient(c.API.Connection()), selector, w)
		return &skerryv1.FileInfo{Path: fmt.Sprintf("%s, version %d", a.Name+a.ID, v.GetNumber()), Size: v.GetSize(), Digest: v.GetDigest()}, err
	})
}

// save writes one file. Its local name comes from the arguments, never from a response.
func (l localFiles) save(ctx context.Context, a downloadArgs, mode fs.FileMode, running []string, fill func(io.Writer) (*skerryv1.FileInfo, error)) (*result, error) {
	local, err := l.dirs.Open(a.LocalPath)
	if err == nil && (local.IsDir() || strings.HasSuffix(filepath.ToSlash(a.LocalPath), "/")) {
		local.Close()
		if a.ID != "" {
			return nil, problem.Invalid("local_path", "name the file to write, or use name instead of artifact_id", "must name a file if artifact_id is set")
		}
		local, err = l.dirs.Open(filepath.Join(local.Path, baseName(a.Path+a.Name)))
	}
	if err != nil {
		return nil, err
	}
	defer local.Close()
	var watch filecopy.RuleWatch
	watch.Note(local.Path)
	var file *skerryv1.FileInfo
	if err := local.Save(ctx, mode, a.overwrite(), func(w io.Writer) (err error) {
		file, err = fill(w)
		return err
	}); err != nil {
		return nil, err
	}
	warnings := watch.Warnings(ctx)
	return plain(object{"path": file.Path, "localPath": local.Path, "bytes": file.Size, "digest": file.Digest, "runningExecutions": running, "warnings": warnings},
		uncommittedText(running)+fmt.Sprintf("downloaded %s to %s on the person's machine: %d bytes, %s", pathText(file.Path), pathText(local.Path), file.Size, file.Digest)+warningText(warnings))
}

func uncommittedText(running []string) string {
	if len(running) == 0 {
		return ""
	}
	return "committed files only; repeat the call after these executions have finished: " + someOf(running) + "\n"
}

func warningText(warnings []string) string {
	return rows(warnings, func(w string) string { return "\nwarning: " + pathText(w) })
}

// copiedResult describes the copy of a directory. One that is incomplete is an error.
func copiedResult(r *filecopy.Report, verb, local, remote, ignoredRemedy string) (*result, error) {
	var copied, failures []string
	for _, c := range r.Changes {
		if c.Action != "delete" && c.Type != "dir" {
			copied = append(copied, c.Path)
		}
	}
	from, to := local, remote
	if verb == "downloaded" {
		from, to = remote, local
	}
	text := fmt.Sprintf("%s %d files (%d bytes) from %s to %s, and %d were already there", verb, len(copied), r.Bytes, pathText(from), pathText(to), r.Unchanged)
	for _, err := range r.Failures[:min(len(r.Failures), namedPaths)] {
		failures = append(failures, pathText(err.Error()))
	}
	if len(failures) > 0 {
		remedy := "correct what is listed and repeat the call, or choose another destination"
		if errors.Is(errors.Join(r.Failures...), filecopy.ErrExists) {
			remedy = "choose another destination, or set if_exists to overwrite if the files there may be replaced"
		}
		return nil, problem.New(connect.CodeFailedPrecondition, problem.FileConflict, remedy,
			"the copy is incomplete: %s, but %d failed:\n%s%s", text, len(r.Failures), strings.Join(failures, "\n"), warningText(r.Warnings))
	}
	for _, list := range []struct {
		label string
		paths []string
	}{{"copied", copied}, {"ignored (" + ignoredRemedy + ")", r.Ignored}, {"left out as sensitive", r.Sensitive}, {"left out as symlinks or special files", r.Special}} {
		if len(list.paths) > 0 {
			text += "\n" + list.label + ": " + someOf(list.paths)
		}
	}
	return plain(object{"path": remote, "localPath": local, "copied": len(copied), "bytes": r.Bytes, "unchanged": r.Unchanged, "runningExecutions": r.Running,
		"ignored": len(r.Ignored), "sensitive": len(r.Sensitive), "special": len(r.Special), "warnings": r.Warnings}, uncommittedText(r.Running)+text+warningText(r.Warnings))
}

// namedPaths limits each list in the result of a copy.
const namedPaths = 10

func someOf(paths []string) string {
	var shown []string
	for _, p := range paths[:min(len(paths), namedPaths)] {
		shown = append(shown, pathText(p))
	}
	if len(paths) > namedPaths {
		shown = append(shown, fmt.Sprintf("and %d more", len(paths)-namedPaths))
	}
	return strings.Join(shown, ", ")
}
