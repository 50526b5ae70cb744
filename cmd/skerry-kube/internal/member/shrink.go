package member

import (
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// helpFor is how long a pod that is only being replaced stays for the others to leave.
const helpFor = 20 * time.Second

// leave returns when the coordinator of a terminating pod may stop, or when ctx ends. A pod that is
// no longer wanted stays until its coordinator has been removed and exits, or the kubelet kills it.
func (p *Pod) leave(ctx context.Context) {
	deadline := time.Now().Add(helpFor)
	for last := ""; p.hasCertificate(); {
		wanted, err := p.wanted(ctx)
		if err == nil {
			if wanted == 0 || wanted >= len(p.Peers) {
				return
			}
			err = p.shrinkOnce(ctx)
		}
		unwanted := wanted > 0 && p.ordinal(p.Name) >= wanted
		if !unwanted && (err == nil || time.Now().After(deadline)) {
			return
		}
		if err != nil && err.Error() != last && ctx.Err() == nil {
			p.Log.WarnContext(ctx, "this pod stays until the cluster has the wanted members", "why", err)
			last = err.Error()
		}
		if !pause.For(ctx, firstPause) {
			return
		}
	}
}

func (p *Pod) shrinkOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	api, status, err := p.connect(ctx)
	if err != nil {
		return err
	}
	defer api.Close()
	return p.shrink(ctx, api, status)
}

// shrink removes the members whose pods are no longer wanted. Several pods may call it concurrently.
func (p *Pod) shrink(ctx context.Context, api *client.Client, status *skerryv1.GetClusterStatusResponse) error {
	wanted, err := p.wanted(ctx)
	if err != nil {
		return err
	}
	names, err := p.surplus(status.Members, wanted)
	if err != nil {
		return err
	}
	if slices.Contains(names, status.Leader) {
		if _, err := api.Cluster.TransferLeadership(ctx, connect.NewRequest(&skerryv1.TransferLeadershipRequest{Name: p.podName(0)})); err != nil {
			return err
		}
	}
	for _, name := range names {
		if err := p.remove(ctx, api, name, "its pod is no longer wanted"); err != nil {
			return err
		}
	}
	return nil
}

// surplus returns the members to remove. Unhealthy ones come first, so that each step keeps a quorum.
// This pod's own comes last, because it makes the calls. It fails unless all that stay are healthy voters.
func (p *Pod) surplus(members []*skerryv1.ClusterMember, wanted int) ([]string, error) {
	var unhealthy, healthy, own []string
	for _, m := range members {
		switch {
		case wanted == 0 || p.ordinal(m.Name) < wanted:
		case m.Name == p.Name:
			own = append(own, m.Name)
		case m.Healthy:
			healthy = append(healthy, m.Name)
		default:
			unhealthy = append(unhealthy, m.Name)
		}
	}
	names := slices.Concat(unhealthy, healthy, own)
	for ordinal := range wanted {
		if stays := p.podName(ordinal); len(names) > 0 && !isHealthyVoter(members, stays) {
			return nil, fmt.Errorf("%s is not a healthy voter, so the cluster keeps its other members", stays)
		}
	}
	return names, nil
}

func isHealthyVoter(members []*skerryv1.ClusterMember, name string) bool {
	return slices.ContainsFunc(members, func(m *skerryv1.ClusterMember) bool {
		votes := m.Role == "voter" || m.Role == "leader"
		return m.Name == name && votes && m.Healthy
	})
}

func (p *Pod) remove(ctx context.Context, api *client.Client, name, why string) error {
	if _, err := api.Cluster.RemoveMember(ctx, connect.NewRequest(&skerryv1.RemoveMemberRequest{Name: name})); err != nil {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	p.Log.InfoContext(ctx, "removed a member", "name", name, "why", why)
	return nil
}
