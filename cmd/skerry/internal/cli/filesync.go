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
	s := filecopy.Sync{Workspace: workspace}
	var verbose, discardLocal, discardRemote bool
	c := &cobra.Command{
		Use: "sync SOURCE DEST", Short: "Copy the changes of a directory to or from the workspace", Args: cobra.ExactArgs(2),
		Long: "Copy the changes of the directory SOURCE to the directory DEST. The one in the workspace starts with a colon.\n" +
			"What only DEST has changed since their last sync is kept. If both have changed a file, a download keeps it, and an upload replaces it and says how to restore it.\n" +
			"Sensitive paths and what git ignores are not copied, and never deleted.",
		Example: "  skerry file sync . :project\n  skerry file sync :project/results results\n  skerry file sync --delete --dry-run . :project",
		RunE: func(cmd *cobra.Command, args []string) error {
			pull := strings.HasPrefix(args[0], ":")
			s.Overwrite, s.Revert = true, discardRemote
			if pull {
				s.Overwrite, s.Revert = discardLocal, discardLocal
			}
			s.Backups = a.newBackups()
			report, waiting, err := runSync(cmd.Context(), a, s, args[0], args[1])
			kept := s.Backups.Finish()
			a.noteBackups(kept)
			if err != nil {
				a.noteOverwritten(report, "may have replaced or deleted")
				return syncError(cmd.Context(), err)
			}
			if err := a.printSync(syncResult{report, s.DryRun, len(report.Failures), kept, waiting}, verbose || s.DryRun, pull); err != nil {
				return err
			}
			return a.failAll(withConflictRemedy(report.Failures))
		},
	}
	c.Flags().BoolVar(&s.Delete, "delete", false, "delete what the source lacks, except the destination's own changes and ignored or sensitive files")
	c.Flags().BoolVarP(&s.DryRun, "dry-run", "n", false, "list the changes without making them")
	c.Flags().BoolVar(&s.IncludeIgnored, "include-ignored", false, "also copy what git ignores")
	c.Flags().BoolVar(&discardLocal, "discard-local", false, "in a download, also undo local changes; the replaced files are kept for 30 days")
	c.Flags().BoolVar(&discardRemote, "discard-remote", false, "in an upload, also undo the changes that only the workspace has; its history keeps them")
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

// runSync also returns the ids of the waiting executions that an upload affects.
func runSync(ctx context.Context, a *app, s filecopy.Sync, source, dest string) (_ *filecopy.Report, waiting []string, _ error) {
	source, pull := strings.CutPrefix(source, ":")
	dest, push := strings.CutPrefix(dest, ":")
	name := dest
	if push {
		name = source
	}
	if pull == push || name == "" {
		return nil, nil, errors.New("name one local directory, and one in the workspace with a colon before it, as in: skerry file sync . :project")
	}
	cfg, err := a.loadConfig()
	if err != nil {
		return nil, nil, err
	}
	api, err := client.New(cfg)
	if err != nil {
		return nil, nil, err
	}
	private, err := a.privatePaths(cfg)
	if err != nil {
		return nil, nil, err
	}
	local, err := filecopy.OpenLocal(name, private)
	if err != nil {
		return nil, nil, err
	}
	defer local.Close()
	var shown *progress
	defer func() { shown.clear() }()
	s.API, s.CacheDir = filecopy.FilesAPI(api.Connection()), a.digestCacheDir()
	s.Progress = func(bytes uint64) io.Writer {
		shown = a.progress(name, bytes)
		return shown
	}
	if pull {
		report, err := s.Pull(ctx, source, local)
		return report, nil, err
	}
	report, err := s.Push(ctx, local, dest)
	if err == nil && !s.DryRun && len(report.Changes) > 0 {
		waiting = waitingConcurrent(ctx, api, report.Workspace)
	}
	return report, waiting, err
}

// withConflictRemedy completes the failures of a download.
func withConflictRemedy(failures []error) []error {
	for i, err := range failures {
		if errors.Is(err, filecopy.ErrConflict) {
			failures[i] = fmt.Errorf("%w; move it away, sync again, and merge the two", err)
		}
	}
	return failures
}

// noteEdited names what only the destination has changed, made or deleted.
func (a *app) noteEdited(paths []string, pull bool) {
	if pull {
		a.noteSkipped(paths, "files that changed only here", "upload them (deletions need --delete), or undo all that with --discard-local")
	} else {
		a.noteSkipped(paths, "files that changed only in the workspace", "download them (deletions need --delete), or undo all that with --discard-remote")
	}
}

// noteOverwritten names every change of the workspace that an upload removes. r may be nil.
func (a *app) noteOverwritten(r *filecopy.Report, verb string) {
	if r == nil {
		return
	}
	for _, o := range r.Overwritten {
		_, _ = fmt.Fprintf(a.stderr, "skerry: warning: %s the workspace's own %s; restore it with: %s\n", verb, display.OneLine(o.Path), display.OneLine(o.Command))
	}
}

// syncResult is the output of --json.
type syncResult struct {
	*filecopy.Report
	DryRun  bool              `json:"dryRun"`
	Failed  int               `json:"failed"`
	Backups []filecopy.Backup `json:"backups,omitempty"`
	// Waiting are the queued concurrent executions that will use the uploaded files.
	Waiting []string `json:"waitingExecutions,omitempty"`
}

// printSync always names the local files that a pull replaced or deleted, because they have no history.
func (a *app) printSync(r syncResult, list, pull bool) error {
	if a.json {
		return a.printJSON(r)
	}
	a.noteSkipped(r.Ignored, "ignored paths", "add --include-ignored to copy them")
	a.noteSkipped(r.Sensitive, "sensitive paths", "copy them with file put or file get and --include-sensitive")
	a.noteSkipped(r.Special, "special files", "sockets, pipes and devices cannot be copied")
	a.noteEdited(r.Edited, pull)
	if r.DryRun {
		a.noteOverwritten(r.Report, "would replace or delete")
	} else {
		a.noteOverwritten(r.Report, "replaced or deleted")
	}
	a.warnAll(r.Warnings)
	a.noteWaiting(r.Waiting, r.Workspace)
	if len(r.Running) > 0 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: compared committed files only; these executions are still running: %s\n", strings.Join(r.Running, ", "))
	}
	var out strings.Builder
	if list {
		for _, p := range r.Edited {
			fmt.Fprintf(&out, "keep %s\n", display.OneLine(p))
		}
	}
	counts := map[string]int{}
	for _, c := range r.Changes {
		if counts[c.Action]++; list || pull && c.Action != "create" {
			fmt.Fprintf(&out, "%s %s%s\n", c.Action, display.OneLine(c.Path), map[string]string{"dir": "/"}[c.Type])
		}
	}
	if r.DryRun {
		out.WriteString("dry run: ")
	}
	fmt.Fprintf(&out, "%d created, %d updated, %d deleted, %d unchanged", counts["create"], counts["update"], counts["delete"], r.Unchanged)
	if len(r.Failures) > 0 {
		fmt.Fprintf(&out, ", %d failed", len(r.Failures))
	}
	_, err := fmt.Fprintf(a.stdout, "%s; %s\n", out.String(), display.Size(r.Bytes))
	return err
}
