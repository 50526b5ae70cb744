package main

import (
	"context"
	"errors"
	"os"

	"github.com/spf13/cobra"

	"skerry.internal/cas"
	"skerry.internal/cas/reapi"
	"skerry.internal/config"
)

// reapiReport is what `cas reapi` prints when it can be asked.
type reapiReport struct {
	Address string `json:"address"`
}

func casREAPI(f *casFlags) *cobra.Command {
	o := reapi.ServerConfig{}
	c := &cobra.Command{
		Use: "reapi", Short: "Serve a build cache over the Remote Execution API",
		Long: "Serve a build cache over the Remote Execution API v2 (ContentAddressableStorage, ByteStream, Capabilities), until interrupted.\n" +
			"Clients can read only blobs uploaded through this API. Without TLS, only loopback addresses are allowed.",
		Example: "  (umask 077; head -c 24 /dev/urandom | base64 >token)\n  runnerd cas reapi --store S --listen 127.0.0.1:8980 --token-file token", Args: cobra.NoArgs,
		RunE: f.onStore(true, func(cmd *cobra.Command, _ []string, s *cas.Store) error {
			server, err := reapi.Listen(cmd.Context(), s, o, config.DefaultLog().New(os.Stderr))
			if err != nil {
				return err
			}
			r := reapiReport{server.Addr()}
			err = f.printf(cmd.OutOrStdout(), r, "serving grpc://%s\n", r.Address)
			return errors.Join(err, serveREAPI(cmd.Context(), server))
		}),
	}
	c.Flags().StringVar(&o.Listen, "listen", "127.0.0.1:0", "address to listen on; must be loopback without TLS")
	c.Flags().StringVar(&o.TokenFile, "token-file", "", "file with the token that clients must send (required)")
	c.Flags().StringVar(&o.CertFile, "tls-cert", "", "certificate chain in PEM")
	c.Flags().StringVar(&o.KeyFile, "tls-key", "", "PEM private key for --tls-cert")
	c.Flags().Int64Var(&o.MaxBytes, "max-bytes", 0, "maximum cache size in bytes (default 64 GiB)")
	c.Flags().Int64Var(&o.MaxBlobs, "max-blobs", 0, "maximum number of cached blobs (default 1 million)")
	_ = c.MarkFlagRequired("token-file")
	return c
}

func serveREAPI(ctx context.Context, server *reapi.Server) error {
	ended := make(chan error, 1)
	go func() { ended <- server.Serve() }()
	select {
	case <-ctx.Done():
		return errors.Join(server.Close(), <-ended)
	case err := <-ended:
		return errors.Join(err, server.Close())
	}
}
