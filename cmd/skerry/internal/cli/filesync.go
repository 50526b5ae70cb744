package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/filecopy"
	"skerry.internal/proto/problem"
)

func fileSync(a *app, workspace selector) *cobra.Command {
	s := filecopy.Sync{Options: filecopy.Options{Overwrite: true}, Workspace: workspace}
	var verbose, discardLocal bool
	c := &cobra.Command{
		Use: "sync SOURCE DEST", Short: "Copy the changes of a directory to or from the workspace", Args: cobra.ExactArgs(2),
		Long: "Make the directory DEST like the directory SOURCE. The one in the workspace starts with a colon.\n" +
			"A download keeps local edits. Sensitive paths and what git ignores are not copied, and never deleted.",
		Example: "  skerry file sync . :project\n  skerry file sync :project/results results\n  skerry file sync --delete --dry-run . :project",
		RunE: func(cmd *cobra.Command, args []string) error {
			pull := strings.HasPrefix(args[0], ":")
			s.KeepEdits = !discardLocal
			report, err := runSync(cmd.Context(), a, s, args[0], args[1])
			if err != nil {
				return syncError(cmd.Context(), err)
			}
			if err := a.printSync(report, s.DryRun, verbose || s.DryRun, pull); err != nil {
				return err
			}
			return a.failAll(report.Failures)
		},
	}
	c.Flags().BoolVar(&s.Delete, "delete", false, "delete what the source lacks, except ignored and sensitive files")
	c.Flags().BoolVarP(&s.DryRun, "dry-run", "n", false, "list the changes without making them")
	c.Flags().BoolVar(&s.IncludeIgnored, "include-ignored", false, "also copy what git ignores")
	c.Flags().BoolVar(&discardLocal, "discard-local", false, "also replace or delete local files that may have edits")
	c.Flags().BoolVarP(&verbose, "verbose", "v", false, "list the changes")
	concurrentFlag(c, &s.Concurrent)
	return c
}

func syncError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return errors.New("the sync was interrupted and may be incomplete; run it again to continue")
	}
	if local := new(problem.Error); errors.As(err, &local) && local.Field == filecopy.LocalField {
		local.Field = "" // the message has the path
	}
	return err
}

func runSync(ctx context.Context, a *app, s filecopy.Sync, source, dest string) (*filecopy.Report, error) {
	source, pull := strings.CutPrefix(source, ":")
	dest, push := strings.CutPrefix(dest, ":")
	name := dest
	if push {
		name = source
	}
	if pull == push || name == "" {
		return nil, errors.New("name one local directory, and one in the workspace with a colon before it, as in: skerry file sync . :project")
	}
	cfg, err := a.loadConfig()
	if err != nil {
		return nil, err
	}
	api, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	private, err := a.privatePaths(cfg)
	if err != nil {
		return nil, err
	}
	local, err := filecopy.OpenLocal(name, private)
	if err != nil {
		return nil, err
	}
	defer local.Close()
	var shown *progress
	defer func() { shown.clear() }()
	s.API, s.CacheDir = filecopy.FilesAPI(api.Connection()), a.digestCacheDir()
	s.Progress = func(bytes uint64) io.Writer {
		shown = a.progress(name, bytes)
		return shown
	}
	if push {
		return s.Push(ctx, local, dest)
	}
	return s.Pull(ctx, source, local)
}

// printSync always names the local files that a pull replaced or deleted, because they have no history.
func (a *app) printSync(r *filecopy.Report, dryRun, list, pull bool) error {
	if a.json {
		return a.printJSON(struct {
			*filecopy.Report
			DryRun bool `json:"dryRun"`
			Failed int  `json:"failed"`
		}{r, dryRun, len(r.Failures)})
	}
	a.noteSkipped(r.Ignored, "ignored paths", "add --include-ignored to copy them")
	a.noteSkipped(r.Sensitive, "sensitive paths", "copy them with file put or file get and --include-sensitive")
	a.noteSkipped(r.Special, "special files", "sockets, pipes and devices cannot be copied")
	a.noteSkipped(r.Edited, "files that changed only here", "to get the workspace's, delete them and sync again")
	a.warnAll(r.Warnings)
	if len(r.Running) > 0 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: compared committed files only; these executions are still running: %s\n", strings.Join(r.Running, ", "))
	}
	var out strings.Builder
	counts := map[string]int{}
	for _, c := range r.Changes {
		if counts[c.Action]++; list || pull && c.Action != "create" {
			fmt.Fprintf(&out, "%s %s%s\n", c.Action, display.OneLine(c.Path), map[string]string{"dir": "/"}[c.Type])
		}
	}
	if dryRun {
		out.WriteString("dry run: ")
	}
	fmt.Fprintf(&out, "%d created, %d updated, %d deleted, %d unchanged", counts["create"], counts["update"], counts["delete"], r.Unchanged)
	if len(r.Failures) > 0 {
		fmt.Fprintf(&out, ", %d failed", len(r.Failures))
	}
	_, err := fmt.Fprintf(a.stdout, "%s; %s\n", out.String(), display.Size(r.Bytes))
	return err
}
