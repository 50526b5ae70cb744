package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"skerry.internal/cmd/skerry-kube/internal/secrets"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/identity"
)

// Files in the data directory.
const (
	// founderFile marks the volume on which the cluster was created, so that an interrupted first start continues.
	founderFile = "founder"
	tokenFile   = "join.token"
)

// awaitEntry returns the variables with which the coordinator creates, joins or rejoins its cluster.
func (p *Pod) awaitEntry(ctx context.Context) ([]string, error) {
	if err := os.MkdirAll(p.DataDir, 0o700); err != nil {
		return nil, err
	}
	for last := ""; ; {
		settings, err := p.entry(ctx)
		if err == nil {
			return settings, nil
		}
		if err.Error() != last {
			p.Log.WarnContext(ctx, "the coordinator cannot start yet", "why", err)
			last = err.Error()
		}
		if !pause.For(ctx, time.Second) {
			return nil, err
		}
	}
}

func (p *Pod) entry(ctx context.Context) ([]string, error) {
	founder, token := filepath.Join(p.DataDir, founderFile), filepath.Join(p.DataDir, tokenFile)
	create := []string{"SKERRY_COORDINATOR_CLUSTER_BOOTSTRAP=true"}
	join := []string{"SKERRY_COORDINATOR_CLUSTER_JOIN=" + strings.Join(p.Peers, ","), "SKERRY_COORDINATOR_CLUSTER_JOIN_TOKEN_FILE=" + token}
	if exists(founder) {
		return create, nil
	}
	if exists(p.certificateFile()) {
		return join, nil
	}
	secret, err := p.Secrets.Secret(ctx, secrets.JoinName(p.Release, identity.RoleCoordinator))
	if err != nil {
		return nil, err
	}
	cluster, running := secret.Data[secrets.ClusterKey], p.peerRuns(ctx)
	switch {
	case running && len(secret.Data[secrets.TokenKey]) > 0:
		return join, atomicfile.Write(token, secret.Data[secrets.TokenKey], 0o600)
	case running || !strings.HasSuffix(p.Name, "-0"):
		return nil, errors.New("it waits for a running coordinator and its join token")
	case len(cluster) > 0:
		return nil, fmt.Errorf("this release has the cluster %s, but this pod's volume is empty and no other coordinator responds; see docs/reference/kubernetes.md#a-volume-is-lost", cluster)
	}
	return create, atomicfile.Write(founder, nil, 0o600)
}

// peerRuns reports whether a coordinator listens. One that still waits for its entry does not.
func (p *Pod) peerRuns(ctx context.Context) bool {
	return slices.ContainsFunc(p.Peers, func(address string) bool {
		conn, err := (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, "tcp", address)
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	})
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
