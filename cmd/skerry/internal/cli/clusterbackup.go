package cli

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/format/units"
)

// backupWait is longer than a leader's election, and than the time that runners get to reconnect.
const backupWait = time.Minute

// BackupOptions are the settings of skerry cluster backup, and of a restore from its directory.
type BackupOptions struct {
	Dir    string
	Client *client.Client
	// Snapshot saves the cluster's state to a file, or restores it from there.
	Snapshot func(file string) error
	Wait     time.Duration
	// Waiting reports the failure for which the command begins to wait.
	Waiting    func(error)
	AcceptLoss bool
}

// BackupReport is the result of a backup or restore.
type BackupReport struct {
	// Items counts the cluster's workspaces, artifact versions and named images.
	Items    int             `json:"items"`
	Copied   int             `json:"copied"`
	Bytes    int64           `json:"bytes"`
	Failures []BackupFailure `json:"failures,omitempty"`
}

// BackupFailure is an item that was not copied.
type BackupFailure struct {
	Kind  string `json:"kind"`
	ID    string `json:"id"`
	Agent string `json:"agent"`
	Error string `json:"error"`
}

func clusterBackup(a *app) *cobra.Command {
	var o BackupOptions
	c := &cobra.Command{
		Use: "backup DIR", Short: "Back up the state, workspaces, artifacts and named images (Linux only)", Args: cobra.ExactArgs(1),
		Long: "Back up a running cluster to a directory. A later backup to the same directory copies only the changes, and replaces the earlier one.\n" +
			"Instances, named volumes, shared environments and logs are not included. Keep the directory secret: it has all files and the CA's private key.",
		Example: "  skerry cluster backup /backup/skerry",
		PreRunE: a.needHost,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			o.Dir, o.Client = args[0], c
			o.Snapshot = func(file string) error {
				_, err := saveSnapshot(cmd.Context(), c, file)
				return err
			}
			return a.copyItems(cmd.Context(), a.Host.Backup, o, "copied", "the directory keeps any earlier copy of each")
		}),
	}
	c.Flags().DurationVar(&o.Wait, "wait", backupWait, "how long to wait for a runner or a leader that is unreachable")
	return c
}

// copyItems runs a backup or restore, and fails unless it is complete.
func (a *app) copyItems(ctx context.Context, run func(context.Context, BackupOptions) (BackupReport, error), o BackupOptions, verb, afterFailure string) error {
	var first sync.Once
	o.Waiting = func(err error) {
		first.Do(func() {
			_, _ = fmt.Fprintf(a.stderr, "skerry: waiting up to %s (--wait): %s\n", o.Wait, display.OneLine(err.Error()))
		})
	}
	r, err := run(ctx, o)
	if err != nil {
		return err
	}
	for _, f := range r.Failures {
		_, _ = fmt.Fprintln(a.stderr, "skerry:", display.OneLine(fmt.Sprintf("%s %s of %s: %s", f.Kind, f.ID, f.Agent, f.Error)))
	}
	current := r.Items - r.Copied - len(r.Failures)
	if err := a.report(r, "%s %d of %d workspaces, artifact versions and images (%s); %d needed no copy\n", verb, r.Copied, r.Items, units.FormatSize(uint64(r.Bytes)), current); err != nil || len(r.Failures) == 0 {
		return err
	}
	return fmt.Errorf("%d could not be copied; %s", len(r.Failures), afterFailure)
}
