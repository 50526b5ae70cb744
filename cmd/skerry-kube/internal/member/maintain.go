package member

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry-kube/internal/secrets"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	firstPause = 250 * time.Millisecond
	// checkEvery is also how long failures stay out of the log, because a start has some.
	checkEvery = 20 * time.Second
)

// maintain keeps the pod's admin context valid until ctx ends, and on the leader also the release's Secrets.
func (p *Pod) maintain(ctx context.Context) {
	quiet := time.Now()
	for wait := firstPause; pause.For(ctx, wait); {
		err := p.check(ctx)
		if err == nil {
			wait = checkEvery
			continue
		}
		wait = min(2*wait, 2*time.Second)
		if time.Since(quiet) > checkEvery && ctx.Err() == nil {
			p.Log.WarnContext(ctx, "cannot check the membership and the Secrets", "error", err)
			quiet = time.Now()
		}
	}
}

func (p *Pod) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	cfg, err := client.LoadConfig(client.Config{})
	if err != nil {
		if cfg, err = p.newContext(ctx); err != nil {
			return err
		}
	}
	api, err := client.New(cfg) // it reads the current CA
	if err != nil {
		return err
	}
	defer api.Close()
	res, err := api.Cluster.GetClusterStatus(ctx, connect.NewRequest(&skerryv1.GetClusterStatusRequest{}))
	if problem.Of(err).GetReason() == problem.Unauthenticated {
		_, renewal := p.newContext(ctx)
		return errors.Join(err, renewal)
	} else if err != nil {
		return err
	}
	leads := res.Msg.Leader == p.Name
	votes := func(m *skerryv1.ClusterMember) bool { return m.Name == p.Name && m.Role == "voter" && m.Healthy }
	if !leads && !slices.ContainsFunc(res.Msg.Members, votes) {
		return errors.New("this coordinator is not a healthy voter")
	}
	p.voting.Store(true)
	_ = os.Remove(filepath.Join(p.DataDir, tokenFile)) // only a pod that has just joined has one
	if !leads {
		return nil
	}
	return secrets.Keeper{Release: p.Release, ClusterID: res.Msg.ClusterId, Store: p.Secrets, Joins: api.Joins, Tokens: api.Tokens, Log: p.Log}.Refresh(ctx)
}

// newContext writes the context that skerry uses under kubectl exec.
func (p *Pod) newContext(ctx context.Context) (client.Config, error) {
	token, err := p.adminToken(ctx, "admin")
	// An archived agent can get no token, and the pod would never be ready without one.
	for n := 2; err != nil && strings.Contains(err.Error(), "was archived"); n++ {
		token, err = p.adminToken(ctx, fmt.Sprint("admin-", n))
	}
	if err != nil {
		return client.Config{}, err
	}
	cfg := client.Config{Endpoint: apiEndpoint, Token: token, CAFile: p.certificateFile()}
	_, err = cfg.Save()
	return cfg, err
}

func (p *Pod) adminToken(ctx context.Context, agent string) (string, error) {
	var stderr strings.Builder
	issue := exec.CommandContext(ctx, "coordinator", "admin-token", "--data-dir", p.DataDir, "--agent", agent)
	issue.Stderr = &stderr
	token, err := issue.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(token)), nil
}
