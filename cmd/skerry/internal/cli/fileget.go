package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/filecopy"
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
	times     filecopy.DownloadTimes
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
	defer g.times.Finish()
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
	d, err := filecopy.OpenDownload(ctx, g.api.Files, &skerryv1.DownloadFileRequest{Workspace: g.workspace, Path: source, Snapshot: g.snapshot, Archive: g.recursive, Live: g.live, IncludeSensitive: g.sensitive})
	if err != nil {
		return err
	}
	defer d.Close()
	g.app.warnStale(d.Running)
	isTree := g.recursive && d.Archive != nil
	if strings.HasSuffix(dest, "/") && (several || !isTree) {
		if err := os.MkdirAll(dest, 0o777); err != nil {
			return err
		}
	}
	parent, name := filepath.Split(strings.TrimRight(dest, "/"))
	if isLocalDir(dest) {
		parent, name = dest+"/", copyName(source)
	}
	shown := g.app.progress(source, max(d.Info.Size, d.Archive.GetFileBytes()))
	var watch filecopy.RuleWatch
	backups := g.app.newBackups()
	if isTree {
		g.failures = append(g.failures, skippedEntries(d.Archive)...)
		err = filecopy.Unpack(d, cmp.Or(parent, "."), name, shown, &watch, backups, &g.times)
	} else {
		watch.Note(parent + name)
		err = g.times.Write(parent+name, d.Info.Mtime.AsTime(), func() error {
			return saveDownload(d, cmp.Or(parent, "./"), name, shown, backups)
		})
	}
	shown.clear()
	g.app.noteBackups(backups.Finish())
	g.app.warnAll(watch.Warnings(ctx))
	if err != nil || !g.app.json {
		return err
	}
	return g.app.printJSON(d.Info)
}

// saveDownload replaces dir+name once the whole file has arrived. dir ends with a slash.
func saveDownload(d *filecopy.Download, dir, name string, shown *progress, backups *filecopy.Backups) error {
	if info, err := os.Lstat(dir + name); err == nil && (dir == "/dev/" || info.Mode()&(fs.ModeDevice|fs.ModeNamedPipe) != 0) {
		return fmt.Errorf("%s is a device or pipe; write to it with: skerry file cat PATH > %[1]s", dir+name)
	}
	return backups.Write(dir+name, os.FileMode(d.Info.Mode&0o777), func(f *os.File) error { return d.CopyTo(io.MultiWriter(f, shown)) })
}
