// Command skerry-kube has the parts of the Helm chart that call Kubernetes. It is only in the image,
// so that the other programs do not link the Kubernetes client.
package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/cmd/skerry-kube/internal/kubeapi"
	"skerry.internal/cmd/skerry-kube/internal/member"
	"skerry.internal/internal/format/cliflag"
)

// version is set by -ldflags "-X main.version=...".
var version = "dev"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	root := &cobra.Command{Use: "skerry-kube", Short: "Run parts of Skerry's Helm chart", Version: version, SilenceUsage: true, SilenceErrors: true}
	root.AddCommand(coordinatorCommand(log), provisionCommand(log), hookCommand(log))
	if err := cliflag.Adapt(root).ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "skerry-kube:", err)
		os.Exit(1)
	}
}

func coordinatorCommand(log *slog.Logger) *cobra.Command {
	pod := member.Pod{Log: log}
	c := &cobra.Command{
		Use: "coordinator", Short: "Run a coordinator, and keep the release's Secrets valid", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if pod.API, err = kubeapi.InCluster(); err != nil {
				return err
			}
			handover, _ := time.ParseDuration(os.Getenv("POD_HANDOVER")) // an older chart has no hooks
			stop, err := servePreStop(cmd.Context(), log, handover)
			if err != nil {
				return err
			}
			defer stop()
			return pod.Run(cmd.Context())
		},
	}
	f := c.Flags()
	f.StringVar(&pod.Release, "release", "", "prefix of the names of the release's objects")
	f.StringVar(&pod.Name, "name", "", "name of this pod")
	f.StringVar(&pod.DataDir, "data-dir", "", "the coordinator's data_dir")
	f.StringSliceVar(&pod.Peers, "peers", nil, "host:port of each coordinator's API")
	return c
}
