package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/filecopy"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// putter is one run of file put.
type putter struct {
	app        *app
	api        *client.Client
	workspace  selector
	ifExists   string
	recursive  bool
	sensitive  bool
	concurrent *bool
	packer     filecopy.Packer
}

func filePut(a *app, workspace selector) *cobra.Command {
	p := &putter{app: a, workspace: workspace}
	c := &cobra.Command{
		Use: "put LOCAL... [REMOTE]", Short: "Copy local files, directories or standard input (-) into the workspace", Args: cobra.MinimumNArgs(1),
		Example: "  skerry file put data.csv input/data.csv\n  skerry file put *.csv input/\n  skerry file put -r --exclude '*.o' project\n  seq 10 | skerry file put - numbers.txt --if-exists overwrite",
		RunE:    func(cmd *cobra.Command, args []string) error { return p.run(cmd.Context(), args) },
	}
	c.Flags().BoolVarP(&p.recursive, "recursive", "r", false, "copy directories with their contents")
	c.Flags().StringArrayVar(&p.packer.Exclude, "exclude", nil, "with -r, leave out names that match this pattern, at any depth (repeatable)")
	c.Flags().StringVar(&p.ifExists, "if-exists", "error", "action if the destination exists: error, overwrite or append")
	concurrentFlag(c, &p.concurrent)
	sensitiveFlag(c, &p.sensitive)
	choices(c, "if-exists", "error", "overwrite", "append")
	return c
}

func (p *putter) run(ctx context.Context, args []string) error {
	sources, dest, err := copyOperands(args)
	if err != nil {
		return err
	}
	for _, pattern := range p.packer.Exclude {
		if _, err := path.Match(pattern, ""); err != nil || strings.Contains(pattern, "/") {
			return fmt.Errorf("--exclude: %q is not a pattern for one name, such as .git or '*.o'", pattern)
		}
	}
	if p.api, err = p.app.connect(); err != nil {
		return err
	}
	into, err := p.isDir(ctx, dest)
	if err != nil {
		return err
	}
	info, err := os.Stat(sources[0])
	oneDir := len(sources) == 1 && sources[0] != "-" && err == nil && info.IsDir()
	into = into || strings.HasSuffix(dest, "/") && !oneDir
	remote := func(source string) string {
		if !into {
			return dest
		}
		return strings.TrimPrefix(strings.TrimRight(dest, "/")+"/"+copyName(source), "./")
	}
	switch {
	case len(sources) > 1 && !into:
		return notADirectory(dest)
	case len(sources) > 1 || oneDir:
		return p.putAll(ctx, sources, dest, remote)
	}
	return p.putFile(ctx, sources[0], remote(sources[0]))
}

func (p *putter) isDir(ctx context.Context, remote string) (bool, error) {
	if path.Base(remote) == "." {
		return true, nil
	}
	_, err := p.api.Files.ListFiles(ctx, connect.NewRequest(&skerryv1.ListFilesRequest{Workspace: p.workspace, Path: remote, Limit: 1, Live: p.concurrent, IncludeSensitive: p.sensitive}))
	if problem.Of(err).GetField() == "path" {
		return false, nil // if the path is invalid, the upload says so
	}
	return err == nil, err
}

func (p *putter) putFile(ctx context.Context, local, remote string) error {
	in, info, err := p.app.openInput(local)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	shown := p.app.progress(remote, info.size)
	res, err := filecopy.Upload(ctx, p.api.Files, &skerryv1.UploadHeader{Workspace: p.workspace, Path: remote, IfExists: p.ifExists, Concurrent: p.concurrent, Mode: info.mode, SizeHint: info.size,
		IncludeSensitive: p.sensitive, Modified: info.modified}, io.TeeReader(in, shown))
	shown.clear()
	if err != nil {
		return err
	}
	if p.app.json {
		return p.app.printJSON(res)
	}
	_, err = fmt.Fprintf(p.app.stdout, "%s  %d bytes  %s\n", display.OneLine(res.File.Path), res.BytesWritten, res.File.Digest)
	return err
}

// putAll uploads the sources as one archive, which becomes one commit.
func (p *putter) putAll(ctx context.Context, sources []string, dest string, remote func(string) string) error {
	p.packer.SkipGit = !p.sensitive
	for _, source := range sources {
		switch info, err := os.Stat(source); {
		case err != nil:
			p.packer.Skipped = append(p.packer.Skipped, err)
		case info.IsDir() && !p.recursive:
			p.packer.Skipped = append(p.packer.Skipped, fmt.Errorf("%s is a directory; copy it with -r", source))
		default:
			p.packer.Add(source, remote(source), info)
			if info.IsDir() {
				p.app.warnAll(p.packer.LinkWarnings(remote(source)))
			}
		}
	}
	p.app.noteSkipped(p.packer.Repositories, "git's own files", "add --include-sensitive to copy them")
	if p.packer.Empty() {
		return p.app.failAll(p.packer.Skipped)
	}
	if len(sources) == 1 {
		dest = path.Clean(remote(sources[0]))
	}
	res, err := p.sendArchive(ctx, dest)
	switch {
	case err != nil:
	case p.app.json:
		err = p.app.printJSON(res)
	default:
		_, err = fmt.Fprintf(p.app.stdout, "%s  %d entries  %d bytes\n", display.OneLine(dest), res.GetArchive().GetEntries(), res.BytesWritten)
	}
	if err != nil {
		return err
	}
	return p.app.failAll(append(p.packer.Skipped, skippedEntries(res.Archive)...))
}

func (p *putter) sendArchive(ctx context.Context, label string) (*skerryv1.UploadFileResponse, error) {
	shown := p.app.progress(label, p.packer.Bytes)
	defer shown.clear()
	res, err := p.packer.Upload(ctx, p.api.Files, &skerryv1.UploadHeader{Workspace: p.workspace, IfExists: p.ifExists, Concurrent: p.concurrent, Archive: true, IncludeSensitive: p.sensitive}, shown)
	if err != nil && strings.HasPrefix(display.Message(err), "path: is empty") {
		return nil, errors.New("the runner is too old to receive directories or several files; upgrade runnerd")
	}
	return res, err
}

// inputInfo is zero where it is not known.
type inputInfo struct {
	mode     uint32
	size     uint64
	modified *timestamppb.Timestamp
}

// openInput opens a file or standard input. Reading a regular file fails if it is rewritten.
func (a *app) openInput(name string) (io.ReadCloser, inputInfo, error) {
	if name == "-" {
		return filecopy.Steady(a.stdin, "standard input"), inputInfo{}, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, inputInfo{}, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, inputInfo{}, errors.Join(err, f.Close())
	}
	if info.IsDir() {
		return nil, inputInfo{}, errors.Join(fmt.Errorf("%s is a directory", name), f.Close())
	}
	return filecopy.Steady(f, name), inputInfo{mode: uint32(info.Mode().Perm()), size: uint64(max(info.Size(), 0)), modified: timestamppb.New(info.ModTime())}, nil
}
