package cli

import (
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const daemonNames = "NAME is a coordinator's or runner's name, KIND/NAME, or coordinator/ or runner/ for all of one kind."

func daemons(c *client.Client) skerryv1connect.DaemonServiceClient {
	return skerryv1connect.NewDaemonServiceClient(c.Connection())
}

func daemonCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "daemon", Short: "Inspect and reload coordinators and runners (admin only)", Example: "  skerry daemon list"}
	return group(c, daemonList(a), daemonReload(a))
}

func daemonList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list [NAME...]", Short: "Show each daemon's version and last reload", Example: "  skerry daemon list runner/",
		Long: "Show each daemon's version and the outcome of its last reload.\n" + daemonNames,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, daemons(c).ListDaemons, &skerryv1.ListDaemonsRequest{Names: args}, func(res *skerryv1.ListDaemonsResponse) error {
				return printDaemons(a, res.Daemons)
			})
		}),
	}
}

func daemonReload(a *app) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "reload {NAME... | --all}", Short: "Make daemons read their configuration again", Example: "  skerry daemon reload node17\n  skerry daemon reload --all",
		Long: "Make daemons read their configuration files again, as SIGHUP does, and show the outcomes.\n" + daemonNames +
			"\nThe exit status is 1 if a daemon rejects its configuration or is unreachable.",
		Args: func(_ *cobra.Command, args []string) error {
			if all == (len(args) > 0) {
				return errors.New("give either names or --all")
			}
			return nil
		},
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			res, err := daemons(c).ReloadDaemons(cmd.Context(), connect.NewRequest(&skerryv1.ReloadDaemonsRequest{Names: args}))
			if err != nil {
				return err
			}
			err = a.print(res.Msg, func() error { return printDaemons(a, res.Msg.Daemons) })
			for _, d := range res.Msg.Daemons {
				if err == nil && (d.Problem != "" || d.LastReload.GetError() != "") {
					err = &exitError{code: 1}
				}
			}
			return err
		}),
	}
	c.Flags().BoolVar(&all, "all", false, "reload every coordinator and runner")
	return c
}

func printDaemons(a *app, list []*skerryv1.Daemon) error {
	rows := [][]string{{"KIND", "NAME", "VERSION", "STARTED", "RELOADED", "OUTCOME"}}
	for _, d := range list {
		rows = append(rows, []string{d.Kind, d.Name, display.OrDash(d.Version), display.Stamp(d.Started), display.Stamp(d.LastReload.GetTime()), reloadOutcome(d)})
	}
	return a.table(rows)
}

func reloadOutcome(d *skerryv1.Daemon) string {
	r, text := d.LastReload, "ok"
	switch {
	case d.Problem != "":
		return "unavailable: " + d.Problem
	case r == nil:
		return "-"
	case r.Error != "":
		text = "rejected: " + r.Error
	case len(r.Applied) > 0:
		text = "applied " + strings.Join(r.Applied, ", ")
	}
	if len(r.RestartRequired) > 0 {
		text += "; restart to apply " + strings.Join(r.RestartRequired, ", ")
	}
	return text
}

func clusterSnapshots(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "snapshots", Short: "List the scheduled snapshots on all coordinators", Example: "  skerry cluster snapshots", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, daemons(c).ListScheduledSnapshots, &skerryv1.ListScheduledSnapshotsRequest{}, func(res *skerryv1.ListScheduledSnapshotsResponse) error {
				for _, d := range res.Unavailable {
					_, _ = fmt.Fprintf(a.stderr, "skerry: the snapshots of %s are not listed: %s\n", display.OneLine(d.Name), display.OneLine(d.Problem))
				}
				rows := [][]string{{"CREATED", "COORDINATOR", "SIZE", "PATH"}}
				for _, s := range res.Snapshots {
					rows = append(rows, []string{display.Stamp(s.Created), s.Coordinator, display.Size(s.Bytes), s.Path})
				}
				return a.table(rows)
			})
		}),
	}
}
