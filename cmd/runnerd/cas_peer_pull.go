package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"

	"github.com/spf13/cobra"

	"skerry.internal/cas"
	"skerry.internal/cas/peer"
	"skerry.internal/runnerd/peerrpc"
)

// pullFlags are those of `cas pull`.
type pullFlags struct {
	from, grant, pin, bandwidth string
	progress                    bool
	tls                         tlsFlags
}

// pullReport is what `cas pull --json` prints.
type pullReport struct {
	Digest      cas.Digest `json:"digest"` // of the tree
	Pin         string     `json:"pin"`
	Directories int64      `json:"directories"` // that the store did not have
	ChunkLists  int64      `json:"chunkLists"`
	Blobs       int64      `json:"blobs"`
	Bytes       int64      `json:"bytes"` // received
	Seconds     float64    `json:"seconds"`
}

func casPull(f *casFlags) *cobra.Command {
	o := &pullFlags{}
	c := &cobra.Command{
		Use: "pull", Short: "Fetch a tree from another store",
		Long: "Fetch the tree that a grant names from another store. Only missing objects are sent, so repeating an interrupted pull\n" +
			"resumes it. Without --pin, garbage collection may remove the tree.",
		Example: "  runnerd cas pull --from http://127.0.0.1:7500 --grant @grant --store S --pin project --json", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			token, err := grantToken(o.grant)
			if err != nil {
				return err
			}
			var r pullReport
			return f.timed(cmd, true, &r, &r.Seconds, func(s *cas.Store) error {
				r, err = o.pull(cmd.Context(), s, token, cmd.ErrOrStderr())
				return err
			})
		},
	}
	c.Flags().StringVar(&o.from, "from", "", "URL of the source; http:// for loopback only (required)")
	c.Flags().StringVar(&o.grant, "grant", "", "@FILE that holds the grant, or the grant itself; default: $"+grantEnv)
	c.Flags().StringVar(&o.pin, "pin", "", "protect the tree from garbage collection with a pin of this name")
	c.Flags().StringVar(&o.bandwidth, "bandwidth", "", "maximum bytes per second to receive, such as 10MiB (default: no limit)")
	c.Flags().BoolVar(&o.progress, "progress", false, "print progress as lines of JSON on stderr")
	c.Flags().StringVar(&o.tls.ca, "tls-ca", "", "PEM file of CAs to trust (default: the system's CAs)")
	c.Flags().StringVar(&o.tls.cert, "tls-cert", "", "this receiver's certificate in PEM")
	c.Flags().StringVar(&o.tls.key, "tls-key", "", "PEM private key for --tls-cert")
	_ = c.MarkFlagRequired("from")
	return c
}

func (o *pullFlags) pull(ctx context.Context, s *cas.Store, token string, progress io.Writer) (pullReport, error) {
	grant, err := peer.Inspect(token)
	if err != nil {
		return pullReport{}, err
	}
	speed, err := parseBytes(o.bandwidth)
	if err != nil {
		return pullReport{}, fmt.Errorf("--bandwidth: %w", err)
	}
	config, err := o.tlsConfig()
	if err != nil {
		return pullReport{}, err
	}
	transport := peerrpc.NewTransport(config)
	defer transport.CloseIdleConnections()
	options := peer.PullOptions{Pin: o.pin, Peer: grant.Source, Bandwidth: peer.NewLimiter(speed)}
	if o.progress {
		lines := json.NewEncoder(progress)
		options.Report = func(p peer.Progress) { _ = lines.Encode(p) }
	}
	client := peerrpc.NewClient(peerrpc.HTTPClient(transport), o.from, token)
	res, err := peer.Pull(ctx, s, client, grant.Root, options)
	return pullReport{Digest: res.Root, Pin: o.pin, Directories: res.Directories, ChunkLists: res.ChunkLists, Blobs: res.Blobs, Bytes: res.Bytes}, err
}

// tlsConfig returns nil for a source in the clear, which must be on loopback.
func (o *pullFlags) tlsConfig() (*tls.Config, error) {
	u, err := url.Parse(o.from)
	if err != nil || u.Host == "" || u.User != nil || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, fmt.Errorf("--from %.200q: give http://HOST:PORT or https://HOST:PORT", o.from)
	}
	if u.Scheme == "http" {
		if ip := net.ParseIP(u.Hostname()); u.Hostname() != "localhost" && (ip == nil || !ip.IsLoopback()) {
			return nil, fmt.Errorf("--from %s: the grant would be sent in the clear; use https, or a loopback address", o.from)
		}
		if o.tls != (tlsFlags{}) {
			return nil, errors.New("--tls-ca, --tls-cert and --tls-key need an https:// URL")
		}
		return nil, nil
	}
	certs, err := o.tls.certificates()
	if err != nil {
		return nil, err
	}
	pool, err := o.tls.pool()
	return &tls.Config{Certificates: certs, RootCAs: pool, MinVersion: tls.VersionTLS13}, err
}

func (r pullReport) String() string {
	return fmt.Sprintf("%s\n%d directories, %d chunk lists, %d blobs new, %d bytes received, %.3f s\n",
		r.Digest, r.Directories, r.ChunkLists, r.Blobs, r.Bytes, r.Seconds)
}
