package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry-kube/internal/jobs"
	"skerry.internal/cmd/skerry-kube/internal/kubeapi"
	"skerry.internal/cmd/skerry-kube/internal/outlast"
	"skerry.internal/internal/adapter/provision"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// hookCommand has the commands that Kubernetes and Helm run before they end pods.
func hookCommand(log *slog.Logger) *cobra.Command {
	c := &cobra.Command{Use: "hook", Short: "Prepare for the end of pods"}
	c.AddCommand(&cobra.Command{
		Use: "pre-stop COORDINATOR-HOST", Short: "Wait while pilots hand their data over", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return outlast.Call(cmd.Context(), net.JoinHostPort(args[0], outlast.Port))
		},
	}, &cobra.Command{
		Use: "pre-upgrade", Short: "Print the work that the runners' drains will wait for", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return announceDrains(cmd.Context(), cmd.OutOrStdout()) },
	}, &cobra.Command{
		Use: "pre-delete CONFIGMAP", Short: "End a provisioner's pilots, and wait for their handovers", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return endPilots(cmd.Context(), log, args[0]) },
	})
	return c
}

// adminClient uses the pod's variables, or else its saved context.
func adminClient() (*client.Client, error) {
	cfg, err := client.LoadConfig(client.Config{})
	if err != nil {
		return nil, err
	}
	return client.New(cfg)
}

// servePreStop responds to the preStop hooks until stop.
func servePreStop(ctx context.Context, log *slog.Logger, handover time.Duration) (stop func(), _ error) {
	waiter := outlast.Waiter{Pools: listPools, Handover: handover, Log: log}
	return kubeapi.ServeProbe(log, ":"+outlast.Port, func() error {
		waiter.Wait(ctx)
		return nil
	})
}

func listPools(ctx context.Context) ([]*skerryv1.Pool, error) {
	api, err := adminClient()
	if err != nil {
		return nil, err
	}
	defer api.Close()
	res, err := skerryv1connect.NewPoolServiceClient(api.Connection()).ListPools(ctx, connect.NewRequest(&skerryv1.ListPoolsRequest{}))
	if err != nil {
		return nil, err
	}
	return res.Msg.Pools, nil
}

func announceDrains(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	api, err := adminClient()
	if err != nil {
		return err
	}
	defer api.Close()
	res, err := api.Runners.ListRunners(ctx, connect.NewRequest(&skerryv1.ListRunnersRequest{}))
	if err != nil {
		return fmt.Errorf("list the runners' work: %w", err)
	}
	_, err = io.WriteString(out, describeDrains(res.Msg.Runners))
	return err
}

// describeDrains returns one line, because Helm prints a hook's log as one quoted string. It is empty if no runner has work.
func describeDrains(runners []*skerryv1.Runner) (text string) {
	for _, r := range runners {
		commands, instances := r.Running+r.Queued, r.Instances.GetLive()
		if r.Pool == "" && !r.StorageOnly && commands+instances > 0 {
			text += fmt.Sprintf("%s (commands: %d, instances: %d), ", r.Name, commands, instances)
		}
	}
	if text == "" {
		return ""
	}
	return "If this upgrade replaces the runners, it waits for " + text + "each for up to runners.drainSeconds. Idle instances count too. " +
		"Helm's --timeout must cover the sum. Watch with: skerry runner list. To end a wait, stop the instances: skerry instance list --everybody"
}

// endPilots deletes the ConfigMap that owns the Jobs. Kubernetes then deletes them, and the provisioner can create no more.
func endPilots(ctx context.Context, log *slog.Logger, owner string) error {
	api, err := kubeapi.InCluster()
	if err != nil {
		return err
	}
	if err := api.Delete(ctx, "configmaps", owner); err != nil {
		return err
	}
	site := jobs.NewSite(jobs.Config{Owner: owner}, api)
	for {
		all, err := site.Jobs(ctx)
		if err != nil {
			log.WarnContext(ctx, "cannot list the pilots", "error", err)
		} else if !slices.ContainsFunc(all, func(job provision.Job) bool { return job.Phase != provision.Ended }) {
			return nil
		}
		if !pause.For(ctx, time.Second) {
			return ctx.Err()
		}
	}
}
