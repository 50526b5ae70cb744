package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/coordinator"
	"skerry.internal/internal/api/founding"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/clientfile"
	"skerry.internal/internal/base/endpoint"
	"skerry.internal/proto/identity"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type initOptions struct {
	hostSetup
	runners uint32
}

func initCommand() *cobra.Command {
	var o initOptions
	cmd := &cobra.Command{
		Use: "init", Short: "Create a cluster and start its first coordinator", Args: cobra.NoArgs, RunE: o.run,
		Long: "Create a cluster and its CA, write the configuration and an admin context for the skerry command, and start the systemd unit.\n" +
			"Other keys in an existing configuration are kept. Standard output is the command that joins a runner.",
		Example: "  sudo coordinator init\n  sudo coordinator init --advertise 10.0.0.1 --runners 16",
	}
	o.register(cmd, "host:port for Raft traffic, such as :7422; set it if more coordinators will join")
	cmd.Flags().Uint32Var(&o.runners, "runners", 1, "number of runners that may join with the printed token")
	return cmd
}

func (o *initOptions) run(cmd *cobra.Command, _ []string) error {
	if o.runners == 0 {
		return errors.New("--runners: must be at least 1")
	}
	keys, err := o.keys("")
	if err != nil {
		return err
	}
	var made credentials
	var contextFile, replaced, caFile string
	err = o.configure(cmd.Context(), keys, func(cfg coordinator.Config) (err error) {
		if made, err = createCluster(cmd.Context(), cfg, o.runners); err != nil {
			return err
		}
		caFile = filepath.Join(filepath.Dir(o.service.Config), "cluster-ca.crt")
		if err := atomicfile.Write(caFile, made.ca, 0o644); err != nil {
			return err
		}
		if cfg.TLS.Enabled() { // clients see the operator's certificate
			made.admin.Endpoint, made.admin.CAFile = cfg.Advertise, ""
		}
		contextFile, replaced, err = saveContext(made.admin)
		return err
	})
	if err != nil {
		return err
	}
	cmd.Printf("Created the cluster.\n  configuration:   %s\n  CA for clients:  %s\n  admin context:   %s\n", o.service.Config, caFile, contextFile)
	cmd.Print(replaced)
	err = o.service.Start(cmd)
	cmd.Printf("\nWithin an hour, run this on up to %d runner host(s). For more, use: skerry cluster join-token --runner\n\n", o.runners)
	fmt.Fprintf(cmd.OutOrStdout(), "runnerd join %s --token %s\n", keys["advertise"], made.joinToken)
	return err
}

// saveContext writes the admin's context. If that replaces another, notice says so.
func saveContext(admin client.Config) (path, notice string, err error) {
	if path, err = clientfile.ContextPath(""); err != nil {
		return "", "", err
	}
	previous := path + clientfile.PreviousSuffix
	old, _ := os.Stat(path)
	before, _ := os.Stat(previous)
	if _, err := admin.Save(); err != nil || old == nil {
		return path, "", err
	}
	notice = "This replaced your earlier context, so the skerry command calls the new cluster.\n"
	if after, err := os.Stat(previous); err == nil && !os.SameFile(before, after) {
		notice += fmt.Sprintf("  To switch back:  export SKERRY_CONTEXT=%q\n", previous)
	}
	return path, notice + "  To keep a context, set SKERRY_CONTEXT to a new file before you run init.\n", nil
}

// credentials give access to a new cluster.
type credentials struct {
	admin     client.Config
	ca        []byte
	joinToken string
}

// createCluster runs a single coordinator just long enough to issue the credentials.
func createCluster(ctx context.Context, cfg coordinator.Config, runners uint32) (made credentials, err error) {
	if len(cfg.Cluster.Join) > 0 {
		return made, errors.New("cluster.join: is set; remove it, or use coordinator join")
	}
	if err := checkNoCluster(ctx, cfg); err != nil {
		return made, err
	}
	cfg.Cluster, cfg.TLS.CertFile, cfg.TLS.KeyFile = coordinator.Cluster{}, "", ""
	ctx, stop := context.WithTimeout(ctx, startTimeout)
	defer stop()
	ln, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return made, fmt.Errorf("%w; choose another --listen", err)
	}
	c, err := coordinator.New(ctx, cfg, coordinator.Deps{Logger: slog.New(slog.DiscardHandler), Version: version})
	if err != nil {
		return made, errors.Join(err, ln.Close())
	}
	served := make(chan error, 1)
	go func() { served <- c.Serve(ctx, ln) }()
	made, err = issueCredentials(ctx, c, cfg, runners)
	stop()
	return made, errors.Join(err, <-served, closeIn(ctx, cfg, c))
}

// checkNoCluster refuses a host that the members of an existing cluster still call.
func checkNoCluster(ctx context.Context, cfg coordinator.Config) error {
	if !cfg.Cluster.Enabled() {
		return nil
	}
	host := founding.Host{DataDir: cfg.DataDir, RaftListen: cfg.Cluster.Listen, ElectionTimeout: max(cfg.Raft.ElectionTimeout.D(), cfg.Raft.HeartbeatTimeout.D())}
	err := host.Check(ctx)
	if errors.Is(err, founding.ErrClusterExists) {
		return founding.WithRejoin(err, cfg.Name, nil)
	}
	return err
}

func issueCredentials(ctx context.Context, c *coordinator.Coordinator, cfg coordinator.Config, runners uint32) (made credentials, err error) {
	tokenFile := filepath.Join(cfg.DataDir, coordinator.AdminTokenFile)
	if _, err := c.Bootstrap(ctx, tokenFile); err != nil {
		return made, err
	}
	token, err := os.ReadFile(tokenFile)
	if err != nil {
		return made, err
	}
	// Unlike a copy of the CA, identity.pem follows rotations.
	made.admin = client.Config{Endpoint: "https://" + dialable(cfg.Listen, "127.0.0.1"), Token: strings.TrimSpace(string(token)),
		CAFile: filepath.Join(cfg.DataDir, "tls", "identity.pem"), MembersFile: filepath.Join(cfg.DataDir, endpoint.MembersFile)}
	api, err := client.New(made.admin)
	if err != nil {
		return made, err
	}
	defer api.Close()
	ca, err := api.Joins.GetAuthority(ctx, connect.NewRequest(&skerryv1.GetAuthorityRequest{}))
	if err != nil {
		return made, err
	}
	join, err := api.Joins.CreateJoinToken(ctx, connect.NewRequest(&skerryv1.CreateJoinTokenRequest{Role: identity.RoleRunner, MaxUses: runners}))
	if err != nil {
		return made, err
	}
	made.ca, made.joinToken = ca.Msg.GetAuthority().GetAuthorities(), join.Msg.GetSecret()
	return made, nil
}
