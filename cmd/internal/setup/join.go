package setup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/config"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/enroll"
	"skerry.internal/proto/identity"
)

// Join holds the flags of a join command.
type Join struct {
	token, tokenFile string
	timeout          time.Duration
}

// Register adds the flags to cmd.
func (j *Join) Register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&j.token, "token", "", "join token; visible in ps, so prefer --token-file on a shared host")
	cmd.Flags().StringVar(&j.tokenFile, "token-file", "", "file with the join token, such as /dev/stdin")
	cmd.Flags().DurationVar(&j.timeout, "timeout", time.Minute, "how long to try to reach a coordinator")
	cmd.MarkFlagsOneRequired("token", "token-file")
	cmd.MarkFlagsMutuallyExclusive("token", "token-file")
}

// Endpoints parses arguments that each list coordinators, separated by commas.
func Endpoints(args ...string) ([]string, error) {
	var all []string
	for text := range strings.SplitSeq(strings.Join(args, ","), ",") {
		endpoint, err := config.Endpoint(strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(endpoint, "https://") {
			return nil, fmt.Errorf("%q is not https; leave out the scheme", text)
		}
		all = append(all, endpoint)
	}
	return all, nil
}

// Enroll exchanges the token for a certificate, which it stores in dataDir.
func (j *Join) Enroll(cmd *cobra.Command, dataDir, role string, cfg enroll.Config) error {
	token := j.token
	if j.tokenFile != "" {
		text, err := textfile.Read(j.tokenFile)
		if err != nil {
			return fmt.Errorf("--token-file: %w", err)
		}
		token = string(text)
	}
	id, err := identity.Open(filepath.Join(dataDir, "tls"))
	if err != nil {
		return err
	}
	if id.Ready() && id.Leaf().Name != cfg.Name {
		return fmt.Errorf("name: %s belongs to %q; keep that name, or use an empty --data-dir", dataDir, id.Leaf().Name)
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), j.timeout)
	defer cancel()
	cfg.Logger = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
	err = enroll.Join(ctx, id, textfile.Trim(token), cfg)
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("%w; check that the coordinator is running and that no firewall blocks its port", err)
	case err == nil && id.Leaf().Role != role:
		return fmt.Errorf("token: it is for a %[1]s; run \"skerry cluster deny %[1]s %s\", then create a token with --%s", id.Leaf().Role, cfg.Name, role)
	}
	return err
}
