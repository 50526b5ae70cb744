package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/internal/adapter/sciencediscovery"
	"skerry.internal/internal/format/textfile"
)

// scienceListener has the flags of skerry sciencediscovery.
type scienceListener struct {
	cfg                                   sciencediscovery.Config
	listen, secretFile, certFile, keyFile string
}

func scienceDiscoveryCommand(a *app) *cobra.Command {
	s := &scienceListener{}
	c := &cobra.Command{
		Use: "sciencediscovery", Short: "Serve the cluster to ScienceDiscovery as a remote runner", Args: cobra.NoArgs,
		Example: "  skerry sciencediscovery --data ./listener --secret-file runner.secret",
		RunE:    func(cmd *cobra.Command, _ []string) error { return s.serve(cmd.Context(), a) },
	}
	f := c.Flags()
	f.StringVar(&s.listen, "listen", "", "HOST:PORT to listen on (default: $SCIENCE_AGENT_RUNNER_HOST and _PORT, then 127.0.0.1:4311)")
	f.StringVar(&s.cfg.DataDir, "data", "", "directory for the listener's records (default: $SCIENCE_AGENT_DATA_DIR)")
	f.StringVar(&s.secretFile, "secret-file", "", "file with the token that ScienceDiscovery sends (default: the value of $SCIENCE_AGENT_RUNNER_TOKEN)")
	f.StringVar(&s.cfg.Network, "network", "", "network policy for executions that ask for network access")
	f.DurationVar(&s.cfg.Timeout, "timeout", 168*time.Hour, "time limit of an execution; at most the runners' max_timeout")
	f.StringVar(&s.certFile, "cert-file", "", "PEM certificate for https")
	f.StringVar(&s.keyFile, "key-file", "", "PEM key for https")
	return c
}

func (s *scienceListener) complete() (err error) {
	s.listen = cmp.Or(s.listen, net.JoinHostPort(cmp.Or(os.Getenv("SCIENCE_AGENT_RUNNER_HOST"), "127.0.0.1"), cmp.Or(os.Getenv("SCIENCE_AGENT_RUNNER_PORT"), "4311")))
	s.cfg.DataDir = cmp.Or(s.cfg.DataDir, os.Getenv("SCIENCE_AGENT_DATA_DIR"))
	s.cfg.Secret = textfile.Trim(os.Getenv("SCIENCE_AGENT_RUNNER_TOKEN"))
	if s.secretFile != "" {
		if s.cfg.Secret, err = textfile.Token(s.secretFile); err != nil {
			return fmt.Errorf("--secret-file: %w", err)
		}
	}
	switch {
	case s.cfg.DataDir == "":
		return errors.New("--data: name a directory for the listener's records")
	case s.cfg.Secret == "" || strings.ContainsFunc(s.cfg.Secret, func(r rune) bool { return r < ' ' || r > '~' }):
		return errors.New("--secret-file: name a file with one line of ASCII text, for example from: openssl rand -hex 32")
	case s.cfg.Timeout < time.Second:
		return errors.New("--timeout: must be at least 1s")
	case s.certFile+s.keyFile == "":
		return nil
	}
	cert, err := tls.LoadX509KeyPair(s.certFile, s.keyFile)
	if err != nil {
		return fmt.Errorf("--cert-file and --key-file: %w", err)
	}
	s.cfg.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	return nil
}

func (s *scienceListener) serve(ctx context.Context, a *app) (err error) {
	if err := s.complete(); err != nil {
		return err
	}
	if s.cfg.API, err = a.loadConfig(); err != nil {
		return err
	}
	s.cfg.Version, s.cfg.Logger = "skerry-"+a.Version, slog.New(slog.NewTextHandler(a.stderr, nil))
	l, err := net.Listen("tcp", s.listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	defer func() { _ = l.Close() }()
	url := "http://" + l.Addr().String()
	if s.cfg.TLS != nil {
		url = "https://" + l.Addr().String()
	}
	return sciencediscovery.Serve(ctx, l, s.cfg, func() {
		_ = a.report(map[string]string{"url": url}, "runner listening on %s\n", url)
	})
}
