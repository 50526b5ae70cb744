package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry-kube/internal/jobs"
	"skerry.internal/cmd/skerry-kube/internal/kubeapi"
	"skerry.internal/cmd/skerry-kube/internal/secrets"
	"skerry.internal/config"
	"skerry.internal/internal/adapter/provision"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// provisioner runs the pools of a release.
type provisioner struct {
	config, secret, readyAddress string
	log                          *slog.Logger
	checkOnly                    bool
	// accepted has the names of the pools that the coordinator has stored.
	accepted sync.Map
}

func provisionCommand(log *slog.Logger) *cobra.Command {
	p := &provisioner{log: log}
	c := &cobra.Command{Use: "provision", Short: "Start and retire pilots as Jobs", Args: cobra.NoArgs, RunE: p.run}
	c.Flags().StringVar(&p.config, "config", "", "YAML file that describes the pools")
	c.Flags().StringVar(&p.secret, "secret", "", "directory with an admin's token and ca.crt")
	c.Flags().StringVar(&p.readyAddress, "ready", "", "host:port for the readiness probe, which passes once all pools exist")
	c.Flags().BoolVar(&p.checkOnly, "check", false, "check the file and exit")
	return c
}

func (p *provisioner) run(cmd *cobra.Command, _ []string) error {
	var cfg jobs.Config
	if err := config.Load(&cfg, config.Source{Path: p.config}); err != nil {
		return fmt.Errorf("the chart's pools: %w", err)
	}
	if p.checkOnly {
		return nil
	}
	stop, err := kubeapi.ServeProbe(p.log, p.readyAddress, func() error {
		for name := range cfg.Pools {
			if _, ok := p.accepted.Load(name); !ok {
				return fmt.Errorf("the coordinator does not have the pool %s yet", name)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	defer stop()
	api, err := kubeapi.InCluster()
	for err == nil && cmd.Context().Err() == nil {
		err = p.manage(cmd.Context(), jobs.NewSite(cfg, api))
	}
	return err
}

// manage returns nil when ctx ends, or when the token or CA has changed.
func (p *provisioner) manage(ctx context.Context, site *jobs.Site) error {
	tokenFile, caFile := filepath.Join(p.secret, secrets.TokenKey), filepath.Join(p.secret, secrets.CAKey)
	used := contents(tokenFile, caFile)
	c, err := client.New(client.Config{Endpoint: site.Coordinator, Token: used[0], CAFile: caFile})
	if err != nil {
		return err
	}
	defer c.Close()
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() {
		for pause.For(ctx, 5*time.Second) {
			if !slices.Equal(used, contents(tokenFile, caFile)) {
				cancel()
			}
		}
	})
	pools := notingPools{skerryv1connect.NewPoolServiceClient(c.Connection()), &p.accepted}
	return provision.New(site.Common(), pools, site, p.log).Run(ctx)
}

// notingPools records the pools that the coordinator accepts.
type notingPools struct {
	skerryv1connect.PoolServiceClient
	accepted *sync.Map
}

func (n notingPools) UpdatePool(ctx context.Context, req *connect.Request[skerryv1.UpdatePoolRequest]) (*connect.Response[skerryv1.UpdatePoolResponse], error) {
	res, err := n.PoolServiceClient.UpdatePool(ctx, req)
	if err == nil {
		n.accepted.Store(req.Msg.Spec.GetName(), true)
	}
	return res, err
}

func contents(files ...string) (texts []string) {
	for _, file := range files {
		text, _ := os.ReadFile(file) // the client reports what is missing
		texts = append(texts, string(text))
	}
	return texts
}
