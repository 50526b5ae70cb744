package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/coordinator/internal/cluster/membership"
	"skerry.internal/internal/api/founding"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/enroll"
)

// enter gets a member of a cluster the certificate that it needs to speak with
// the others, when it has none.
func (c *Coordinator) enter(ctx context.Context) error {
	switch k := c.cfg.Cluster; {
	case !k.Enabled():
		return nil
	case c.identity.Ready():
		return c.checkLog()
	case k.Bootstrap:
		return c.found(ctx)
	case len(k.Join) > 0:
		return c.join(ctx)
	}
	return c.withRejoin(errors.New("data_dir is empty: set cluster.bootstrap to create a cluster, or cluster.join to join one"))
}

// found creates a cluster, unless this coordinator finds that it has one.
func (c *Coordinator) found(ctx context.Context) error {
	host := founding.Host{DataDir: c.cfg.DataDir, RaftListen: c.cfg.Cluster.Listen, Others: c.cfg.others(),
		ElectionTimeout: c.cfg.Raft.ElectionTimeout.D(), Listen: c.hooks.listenRaft, Dial: c.hooks.dialer()}
	err := host.Check(ctx)
	exists := errors.Is(err, founding.ErrClusterExists)
	canJoin := len(host.Others) > 0 && c.cfg.Cluster.JoinTokenFile != ""
	switch {
	case exists && canJoin:
		return c.join(ctx)
	case exists:
		return c.withRejoin(fmt.Errorf("cluster.bootstrap: data_dir is empty, but %w", err))
	case err != nil:
		return err
	}
	return membership.Found(c.identityDir(), c.cfg.Name, c.cfg.hosts(), c.identity, c.clock)
}

// join gets this coordinator's first certificate from the cluster, by its join
// token. It tries until ctx ends or the token is refused.
func (c *Coordinator) join(ctx context.Context) error {
	if c.cfg.Cluster.JoinTokenFile == "" {
		return c.withRejoin(errors.New("data_dir is empty, and cluster.join_token_file is not set"))
	}
	text, err := textfile.Read(c.cfg.Cluster.JoinTokenFile)
	if err != nil {
		return c.withRejoin(fmt.Errorf("cluster.join_token_file: %w", err))
	}
	err = enroll.Join(ctx, c.identity, strings.TrimSpace(string(text)), enroll.Config{Endpoints: c.cfg.others,
		Name: c.cfg.Name, Hosts: c.cfg.hosts(), Logger: c.logger, Dial: c.hooks.dial})
	if err == nil {
		return nil
	}
	err = fmt.Errorf("join the cluster: %w", err)
	if errors.Is(err, enroll.ErrRefused) || errors.Is(err, enroll.ErrToken) {
		return c.withRejoin(err)
	}
	return err
}

// checkLog refuses a certificate without a log, unless the coordinator is creating or joining its cluster.
func (c *Coordinator) checkLog() error {
	_, err := os.Stat(filepath.Join(c.cfg.DataDir, consensus.RaftLogFile))
	if !errors.Is(err, fs.ErrNotExist) || len(c.cfg.Cluster.Join) > 0 || c.isFounding() {
		return nil
	}
	return c.withRejoin(fmt.Errorf("data_dir has a certificate of cluster %s, but no %s; move data_dir away", c.identity.Leaf().Cluster, consensus.RaftLogFile))
}

func (c *Coordinator) isFounding() bool { return membership.Founding(c.identityDir(), c.identity) }

func (c *Coordinator) identityDir() string {
	return filepath.Join(c.cfg.DataDir, membership.IdentityDir)
}

func (c *Coordinator) withRejoin(err error) error {
	return founding.WithRejoin(err, c.cfg.Name, c.cfg.others())
}

// others returns cluster.join without this coordinator's own endpoint.
func (c *Config) others() []string {
	return slices.DeleteFunc(slices.Clone(c.Cluster.Join), func(endpoint string) bool { return endpoint == c.Advertise })
}
