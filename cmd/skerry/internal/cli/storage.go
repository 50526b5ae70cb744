package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/outcome"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func storageOf(c *client.Client) skerryv1connect.StorageServiceClient {
	return skerryv1connect.NewStorageServiceClient(c.Connection())
}

func workspaceStorage(a *app, of selector) *cobra.Command {
	return &cobra.Command{
		Use: "storage", Short: "Show the disk space that the agent uses on its runner", Args: cobra.NoArgs,
		Long:    "Show the disk space that the agent uses on its runner. An admin can name any workspace with --workspace.",
		Example: "  skerry workspace storage",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, storageOf(c).GetStorage, &skerryv1.GetStorageRequest{Workspace: of}, func(res *skerryv1.GetStorageResponse) error {
				return printStorage(a, res.GetRunner(), res.GetAgent())
			})
		}),
	}
}

func runnerStorage(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "storage RUNNER", Short: "Show which agents use a runner's disk (admin only)", Args: cobra.ExactArgs(1),
		Example: "  skerry runner storage node17",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, storageOf(c).ListStorage, &skerryv1.ListStorageRequest{Runner: args[0]}, func(res *skerryv1.ListStorageResponse) error {
				return printStorage(a, res.GetRunner(), res.GetAgents()...)
			})
		}),
	}
}

func workspacePrune(a *app, of selector) *cobra.Command {
	req, keep := &skerryv1.PruneStorageRequest{}, uint32(0)
	var dryRun, yes bool
	c := &cobra.Command{
		Use: "prune [--keep N] [--logs] [--worker-files]", Short: "Remove old snapshots, logs or worker files to free space", Args: cobra.NoArgs,
		Long: "Remove old snapshots, logs or worker files to free space. This cannot be undone. The workspace's files stay.\n" +
			"It first warns of undeclared results that need those snapshots for a recipe. On a terminal, it then asks whether to continue.\n" +
			"An admin can name any workspace with --workspace; its agent is notified.",
		Example: "  skerry workspace prune --keep 1\n  skerry workspace prune --logs --workspace ws_01...",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			switch given := cmd.Flags().Changed("keep"); {
			case given && keep == 0:
				return usage(cmd, errors.New("--keep must be 1 or more: the latest snapshot cannot be removed"))
			case given:
				req.KeepSnapshots = &keep
			case !req.GetLogs() && !req.GetWorkerFiles():
				return usage(cmd, errors.New("say what to remove: --keep N, --logs or --worker-files"))
			}
			req.Workspace = of
			preview := &skerryv1.GetStorageRequest{Workspace: of, PreviewKeepSnapshots: keep}
			if dryRun {
				return call(cmd, a, storageOf(c).GetStorage, preview, func(res *skerryv1.GetStorageResponse) error {
					return a.printf("nothing was removed; %s\n", display.OneLine(cmp.Or(outcome.PruneWarning(keep, res), "no undeclared result would lose its recipe")))
				})
			}
			if err := a.confirmPrune(cmd.Context(), c, preview, yes); err != nil {
				return err
			}
			return call(cmd, a, storageOf(c).PruneStorage, req, func(res *skerryv1.PruneStorageResponse) error {
				return errors.Join(a.printf("freed %s; snapshots removed: %d\n", display.Size(res.GetFreedBytes()), res.GetRemovedSnapshots()),
					printStorage(a, res.GetRunner(), res.GetAgent()))
			})
		}),
	}
	c.Flags().Uint32Var(&keep, "keep", 0, "keep only the latest `N` snapshots")
	c.Flags().BoolVar(&req.Logs, "logs", false, "remove the logs of finished executions, and saved tool outputs")
	c.Flags().BoolVar(&req.WorkerFiles, "worker-files", false, "stop the tool workers and remove their caches and task state")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show the undeclared results that would lose their recipes")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

// confirmPrune warns of the results that would lose their recipes. Only a person can stop the prune:
// a script, or a check that fails, must not keep a disk full.
func (a *app) confirmPrune(ctx context.Context, c *client.Client, preview *skerryv1.GetStorageRequest, yes bool) error {
	if preview.PreviewKeepSnapshots == 0 {
		return nil
	}
	res, err := storageOf(c).GetStorage(ctx, connect.NewRequest(preview))
	if err != nil { // the prune reports the cause, if it fails too
		res = connect.NewResponse(&skerryv1.GetStorageResponse{})
	}
	warning := outcome.PruneWarning(preview.PreviewKeepSnapshots, res.Msg)
	if warning == "" {
		return nil
	}
	_, _ = fmt.Fprintf(a.stderr, "skerry: warning: %s\n", display.OneLine(warning))
	if yes || res.Msg.Undeclared == nil || !isTerminal(a.stdin) || !isTerminal(a.stderr) {
		return nil
	}
	_, _ = fmt.Fprint(a.stderr, "Remove the snapshots? [y/N] ")
	if !a.readYes(ctx) {
		return errors.New("nothing was removed; declare the results that you need with skerry artifact declare, then prune again")
	}
	return nil
}

func printStorage(a *app, disk *skerryv1.RunnerStorage, agents ...*skerryv1.AgentStorage) error {
	rows := [][]string{{"AGENT", "WORKSPACE", "TOTAL", "FILES", "SNAPSHOT", "HISTORY", "ENVIRONMENTS", "LOGS", "WORKERS", "BRANCHES", "SNAPSHOTS", "INSTANCES", "IMAGES"}}
	var notes strings.Builder
	fmt.Fprintf(&notes, "runner %s has %s free of %s", disk.GetRunner(), display.Size(disk.GetFreeBytes()), display.Size(disk.GetTotalBytes()))
	if disk.GetReplicaBytes()+disk.GetArtifactBytes() > 0 {
		fmt.Fprintf(&notes, "; replicas take %s and artifacts %s", display.Size(disk.GetReplicaBytes()), display.Size(disk.GetArtifactBytes()))
	}
	if disk.GetRegistryImageBytes() > 0 {
		fmt.Fprintf(&notes, "; images from registries take %s", display.Size(disk.GetRegistryImageBytes()))
	}
	for _, u := range agents {
		row := []string{u.GetAgent(), display.OrDash(u.GetWorkspace())}
		for _, n := range []uint64{u.GetTotalBytes(), u.GetFileBytes(), u.GetSnapshotBytes(), u.GetHistoryBytes(), u.GetEnvironmentBytes(), u.GetLogBytes(), u.GetWorkerBytes(), u.GetBranchBytes()} {
			row = append(row, display.Size(n))
		}
		rows = append(rows, append(row, fmt.Sprint(u.GetSnapshots()), display.Size(u.GetInstanceBytes()), display.Size(u.GetImageBytes())))
		if u.GetRefusal() != "" {
			fmt.Fprintf(&notes, "\n%s gets no new work: %s", u.GetAgent(), display.OneLine(u.GetRefusal()))
		}
	}
	return errors.Join(a.table(rows), a.println(notes.String()))
}
