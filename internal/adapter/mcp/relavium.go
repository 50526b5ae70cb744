package mcp

import (
	"context"
	"fmt"
	"path"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/mediahandle"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const globbedFiles = 100

var relaviumTools = []tool{
	narrowed("read_media", "Return the image or audio file of a handle from read_file.", "handle"),
	adapter("read_file", "Read a text file, or all that match a glob, up to 1 MiB. For a binary file, the content is a media handle.", typed(func(ctx context.Context, c Clients, a struct {
		Path string `json:"path" jsonschema:"File path, relative to the workspace."`
		Glob bool   `json:"glob,omitempty" jsonschema:"Treat path as a pattern."`
	}) (*result, error) {
		if a.Glob {
			return readGlob(ctx, c, a.Path)
		}
		f, err := readLines(ctx, c, a.Path, 1, 0)
		if err != nil {
			return nil, err
		}
		kind, _, _ := strings.Cut(f.MediaType, ";")
		return fileResult(textOrHandle(ctx, f), kind, f.File.GetSize(), stamp(f.File.GetMtime()))
	})),
	adapter("write_file", "Replace a file, or append to it.", typed(func(ctx context.Context, c Clients, a struct {
		Path       string `json:"path" jsonschema:"File path, relative to the workspace."`
		Content    string `json:"content" bytes:"8388608" jsonschema:"Text to write."`
		Append     bool   `json:"append,omitempty" jsonschema:"Add to the end of the file."`
		CreateDirs bool   `json:"createDirs,omitempty" jsonschema:"Create missing parent directories."`
	}) (*result, error) {
		if !a.CreateDirs {
			if _, err := invoke(ctx, c.Files.ListFiles, &skerryv1.ListFilesRequest{Path: path.Dir(a.Path), Limit: 1, Live: new(true)}); connect.CodeOf(err) == connect.CodeNotFound {
				return nil, problem.Invalid("createDirs", "set it to true", "the file's directory does not exist")
			}
		}
		req := &skerryv1.WriteFileRequest{Path: a.Path, IfExists: "overwrite", Content: &skerryv1.WriteFileRequest_Text{Text: a.Content}}
		if a.Append {
			req.IfExists = "append"
		}
		res, err := invoke(ctx, c.Files.WriteFile, req)
		if err != nil {
			return nil, err
		}
		return plain(object{"path": res.File.GetPath(), "bytesWritten": res.BytesWritten})
	})),
	adapter("run_command", "Run a program without a shell and wait for it.", repeatable(typed(func(ctx context.Context, c Clients, a struct {
		Command string            `json:"command" jsonschema:"Program name on the PATH, or a path."`
		Args    []string          `json:"args,omitempty" max:"256" jsonschema:"Arguments, at most 16 KiB each and 64 KiB in total."`
		Cwd     string            `json:"cwd,omitempty" config:"1"`
		Timeout uint32            `json:"timeoutMs,omitempty" config:"1"`
		Env     map[string]string `json:"env,omitempty" config:"1"`
	}) (*result, error) {
		res, err := invoke(ctx, c.Starter.RunCommand, &skerryv1.RunCommandRequest{Program: a.Command, Args: a.Args,
			Options: setKey(ctx, &skerryv1.RunOptions{Cwd: a.Cwd, TimeoutS: uint32((uint64(a.Timeout) + 999) / 1000), Env: a.Env})})
		if err != nil {
			return nil, err
		}
		e, err := c.finished(ctx, res.Execution)
		return processResult(ctx, e, err, false)
	}))),
}

func textOrHandle(ctx context.Context, f *skerryv1.ReadFileResponse) string {
	switch {
	case !f.Binary:
		return f.Text
	case f.File.GetDigest() == "": // a live read
		return readText(ctx, f)
	}
	return mediahandle.Of(f.File.Digest)
}

func readGlob(ctx context.Context, c Clients, pattern string) (*result, error) {
	files, more, err := listAll(ctx, c, &skerryv1.ListFilesRequest{Glob: pattern}, globbedFiles, "file")
	switch {
	case err != nil:
		return nil, err
	case more:
		return nil, problem.Limit("path", "100 files per read", "narrow the pattern")
	case len(files) == 0:
		return nil, problem.Missing("path", "no file matches")
	}
	var content strings.Builder
	size, newest := uint64(0), ""
	for _, info := range files {
		f, err := readLines(ctx, c, strings.Replace("./"+info.Path, ".//", "/", 1), 1, 0)
		if err != nil {
			return nil, err
		}
		if fmt.Fprintf(&content, "==> %s <==\n%s\n", pathText(info.Path), textOrHandle(ctx, f)); content.Len() > wholeBytes {
			return nil, problem.Limit("path", "1 MiB of text per read", "narrow the pattern")
		}
		size, newest = size+info.Size, max(newest, stamp(info.Mtime))
	}
	return fileResult(content.String(), "text/plain", size, newest)
}

// fileResult shows a long file as plain text, so that its stored form has the file's lines.
func fileResult(content, mediaType string, size uint64, modified string) (*result, error) {
	r, err := plain(object{"content": content, "mimeType": mediaType, "sizeBytes": size, "lastModified": modified})
	if len(r.text[0]) > longText {
		r.text[0] = content
	}
	return r, err
}
