package member

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry-kube/internal/secrets"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Files in the data directory of a pod that joins.
const (
	tokenFile = "join.token"
	caFile    = "join-ca.crt"
)

// awaitEntry returns the variables with which the coordinator creates, joins or rejoins its cluster.
func (p *Pod) awaitEntry(ctx context.Context) ([]string, error) {
	if err := os.MkdirAll(p.DataDir, 0o700); err != nil {
		return nil, err
	}
	for last := ""; ; {
		settings, err := p.enter(ctx)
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

func (p *Pod) enter(ctx context.Context) ([]string, error) {
	join := []string{"SKERRY_COORDINATOR_CLUSTER_JOIN=" + strings.Join(p.Peers, ","), "SKERRY_COORDINATOR_CLUSTER_JOIN_TOKEN_FILE=" + filepath.Join(p.DataDir, tokenFile)}
	if p.hasCertificate() {
		return join, nil
	}
	known, err := p.survey(ctx)
	if err != nil {
		return nil, err
	}
	how, err := known.decide()
	if how == entryCreate {
		return []string{"SKERRY_COORDINATOR_CLUSTER_BOOTSTRAP=true"}, nil
	} else if err != nil {
		return nil, err
	}
	if err := p.prepareJoin(ctx); err != nil {
		return nil, fmt.Errorf("another pod has a cluster, but this one cannot join it yet: %w; if that lasts, %s", err, lostVolumeDocs)
	}
	return join, nil
}

func (p *Pod) survey(ctx context.Context) (s situation, err error) {
	s.ordinal = p.ordinal(p.Name)
	if s.cluster, err = p.keeper(nil).RecordedCluster(ctx); err != nil {
		return s, err
	}
	if s.wanted, err = p.wanted(ctx); err != nil {
		return s, err
	}
	for ordinal := range p.Peers {
		v, err := p.volumeOf(ctx, ordinal, s.wanted)
		if err != nil {
			return s, err
		}
		s.volumes = append(s.volumes, v)
	}
	return s, nil
}

func (p *Pod) volumeOf(ctx context.Context, ordinal, wanted int) (volume, error) {
	switch {
	case p.podName(ordinal) == p.Name && p.volumeIsEmpty():
		return volumeEmpty, nil
	case p.podName(ordinal) == p.Name:
		return volumeUsed, nil
	case ordinal < wanted:
		host, _, _ := net.SplitHostPort(p.Peers[ordinal])
		return askPod(ctx, "http://"+host+readyAddress), nil
	}
	exists, err := p.API.HasClaim(ctx, "data-"+p.podName(ordinal))
	if exists {
		return volumeUnmounted, nil
	}
	return volumeAbsent, err
}

// askPod calls another pod's readiness probe, which fails with errEmptyVolume if its volume is empty.
func askPod(ctx context.Context, url string) volume {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return volumeSilent
	}
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req) // never through a proxy
	if err != nil {
		return volumeSilent
	}
	defer res.Body.Close()
	text, err := io.ReadAll(io.LimitReader(res.Body, 1024))
	switch {
	case err != nil:
		return volumeSilent
	case strings.TrimSpace(string(text)) == errEmptyVolume.Error():
		return volumeEmpty
	}
	return volumeUsed
}

// prepareJoin frees this pod's name if the member that had it has lost its volume, and stores a token that admits it.
func (p *Pod) prepareJoin(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	api, err := p.dialPeers(ctx)
	if err != nil {
		return err
	}
	defer api.Close()
	res, err := api.Cluster.ListMembers(ctx, connect.NewRequest(&skerryv1.ListMembersRequest{}))
	if err != nil {
		return err
	}
	if slices.ContainsFunc(res.Msg.Members, func(m *skerryv1.ClusterMember) bool { return m.Name == p.Name }) {
		if err := p.remove(ctx, api, p.Name, "its volume is lost"); err != nil {
			return err
		}
	}
	token, err := p.keeper(api).CoordinatorJoinToken(ctx)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(p.DataDir, tokenFile), token, 0o600)
}

// dialPeers returns a client of the other coordinators, with the token of the admin's Secret.
func (p *Pod) dialPeers(ctx context.Context) (*client.Client, error) {
	name := p.Release + "-" + skerryv1.RoleAdmin
	secret, err := p.API.Secret(ctx, name)
	if err != nil {
		return nil, err
	}
	if len(secret.Data[secrets.TokenKey]) == 0 {
		return nil, fmt.Errorf("no leader has filled the Secret %s", name)
	}
	ca := filepath.Join(p.DataDir, caFile)
	if err := atomicfile.Write(ca, secret.Data[secrets.CAKey], 0o600); err != nil {
		return nil, err
	}
	return client.New(client.Config{Endpoint: "https://" + strings.Join(p.Peers, ",https://"), Token: string(secret.Data[secrets.TokenKey]), CAFile: ca})
}
