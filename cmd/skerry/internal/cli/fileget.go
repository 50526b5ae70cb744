package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/tree"
	"skerry.internal/internal/base/clientfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// getter is one run of file get.
type getter struct {
	app       *app
	api       *client.Client
	workspace selector
	snapshot  string
	recursive bool
	sensitive bool
	live      *bool
	failures  []error
}

func fileGet(a *app, workspace selector) *cobra.Command {
	g := &getter{app: a, workspace: workspace}
	c := &cobra.Command{
		Use: "get REMOTE... [LOCAL]", Short: "Download files or directories from the latest snapshot", Args: cobra.MinimumNArgs(1),
		Example: "  skerry file get plots/a.svg a.svg\n  skerry file get a.csv b.csv tables/\n  skerry file get -r results",
		RunE:    func(cmd *cobra.Command, args []string) error { return g.run(cmd.Context(), args) },
	}
	c.Flags().BoolVarP(&g.recursive, "recursive", "r", false, "copy directories with their contents")
	c.Flags().StringVar(&g.snapshot, "snapshot", "", "read this snapshot instead of the latest")
	liveFlag(c, &g.live)
	sensitiveFlag(c, &g.sensitive)
	return c
}

func (g *getter) run(ctx context.Context, args []string) error {
	sources, dest, err := copyOperands(args)
	if err != nil {
		return err
	}
	if g.api, err = g.app.connect(); err != nil {
		return err
	}
	if len(sources) > 1 && !isLocalDir(dest) && !strings.HasSuffix(dest, "/") {
		return notADirectory(dest)
	}
	for _, source := range sources {
		err := g.get(ctx, source, dest, len(sources) > 1)
		if problem.Of(err).GetReason() == problem.NotAFile && !g.recursive {
			err = problem.New(connect.CodeFailedPrecondition, problem.NotAFile, "copy it with -r", "%s is a directory", source)
		} else if problem.Of(err) != nil && len(sources) > 1 {
			err = fmt.Errorf("%s: %w", source, err)
		}
		if err != nil {
			g.failures = append(g.failures, err)
		}
		if ctx.Err() != nil {
			break
		}
	}
	return g.app.failAll(g.failures)
}

func isLocalDir(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

// get copies one source. Its local name comes from the command line, never from
// the response.
func (g *getter) get(ctx context.Context, source, dest string, several bool) error {
	d, err := openDownload(ctx, g.api, &skerryv1.DownloadFileRequest{Workspace: g.workspace, Path: source, Snapshot: g.snapshot, Archive: g.recursive, Live: g.live, IncludeSensitive: g.sensitive})
	if err != nil {
		return err
	}
	defer d.close()
	g.app.warnStale(d.running)
	isTree := g.recursive && d.archive != nil
	if strings.HasSuffix(dest, "/") && (several || !isTree) {
		if err := os.MkdirAll(dest, 0o777); err != nil {
			return err
		}
	}
	parent, name := filepath.Split(strings.TrimRight(dest, "/"))
	if isLocalDir(dest) {
		parent, name = dest+"/", copyName(source)
	}
	shown := g.app.progress(source, max(d.info.Size, d.archive.GetFileBytes()))
	defer shown.clear()
	if isTree {
		g.failures = append(g.failures, skippedEntries(d.archive)...)
		err = tree.Unpack(d, cmp.Or(parent, "."), name, shown)
	} else {
		err = d.save(cmp.Or(parent, "./"), name, shown)
	}
	if err != nil || !g.app.json {
		return err
	}
	return g.app.printJSON(d.info)
}

// download reads the data that follows the header of a DownloadFile stream.
type download struct {
	info    *skerryv1.FileInfo
	archive *skerryv1.ArchiveSummary // nil for a file
	running []string
	stream  *connect.ServerStreamForClient[skerryv1.DownloadFileResponse]
	rest    []byte
}

func openDownload(ctx context.Context, c *client.Client, req *skerryv1.DownloadFileRequest) (*download, error) {
	stream, err := c.Files.DownloadFile(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	if !stream.Receive() || stream.Msg().GetHeader() == nil {
		_ = stream.Close()
		return nil, cmp.Or(stream.Err(), fmt.Errorf("%s: the download has no header", req.Path))
	}
	return &download{info: stream.Msg().GetHeader(), archive: stream.Msg().Archive, running: stream.Msg().RunningExecutions, stream: stream}, nil
}

func (d *download) close() { _ = d.stream.Close() }

func (d *download) Read(p []byte) (int, error) {
	for len(d.rest) == 0 {
		if !d.stream.Receive() {
			return 0, cmp.Or(d.stream.Err(), io.EOF)
		}
		d.rest = d.stream.Msg().GetData()
	}
	n := copy(p, d.rest)
	d.rest = d.rest[n:]
	return n, nil
}

// copyTo writes the file to w and checks its digest, or the size of a live file.
func (d *download) copyTo(w io.Writer, shown *progress) error {
	sum := sha256.New()
	switch n, err := io.Copy(io.MultiWriter(w, sum, shown), d); {
	case err != nil:
		return err
	case uint64(n) != d.info.Size:
		return fmt.Errorf("%s: received %d of %d bytes; the download is damaged or incomplete", d.info.Path, n, d.info.Size)
	}
	if got := "sha256:" + hex.EncodeToString(sum.Sum(nil)); d.info.Digest != "" && got != d.info.Digest {
		return fmt.Errorf("%s: received %s, not %s; the download is damaged or incomplete", d.info.Path, got, d.info.Digest)
	}
	return nil
}

// save replaces dir+name once the whole file has arrived. dir ends with a slash.
func (d *download) save(dir, name string, shown *progress) error {
	if info, err := os.Lstat(dir + name); err == nil && (dir == "/dev/" || info.Mode()&(fs.ModeDevice|fs.ModeNamedPipe) != 0) {
		return fmt.Errorf("%s is a device or pipe; write to it with: skerry file cat PATH > %[1]s", dir+name)
	}
	return clientfile.Write(dir+name, os.FileMode(d.info.Mode&0o777), func(f *os.File) error { return d.copyTo(f, shown) })
}
