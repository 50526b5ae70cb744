package member

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/cmd/skerry-kube/internal/secrets"
	"skerry.internal/internal/base/pause"
)

const (
	firstPause = 250 * time.Millisecond
	// checkEvery is also how long failures stay out of the log, because a start has some.
	checkEvery = 20 * time.Second
	// optionalCall limits a call to Kubernetes that the pod can do without.
	optionalCall = 2 * time.Second
)

// maintain keeps the pod's admin context valid until ctx ends, and on the leader also the members and the release's Secrets.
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
	if err := p.checkCluster(ctx); err != nil {
		p.voting.Store(false)
		return err
	}
	calls, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	api, status, err := p.connect(calls)
	if err != nil {
		return p.explainOutage(ctx, err)
	}
	defer api.Close()
	if err := p.keepOneToken(calls, api); err != nil {
		return err
	}
	leads := status.Leader == p.Name
	if !leads && !isHealthyVoter(status.Members, p.Name) {
		return errors.New("this coordinator is not a healthy voter")
	}
	p.voting.Store(true)
	for _, file := range []string{tokenFile, caFile} {
		_ = os.Remove(filepath.Join(p.DataDir, file)) // only a pod that has just joined has them
	}
	if !leads {
		return nil
	}
	keeper := p.keeper(api)
	keeper.ClusterID = status.ClusterId
	return errors.Join(p.shrink(calls, api, status), keeper.Refresh(calls))
}

// checkCluster fails if the volume and the release's Secrets belong to different clusters. Unreadable Secrets pass.
func (p *Pod) checkCluster(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, optionalCall)
	defer cancel()
	keeper := p.keeper(nil)
	if keeper.ClusterID, err = p.volumeCluster(); err != nil {
		return err
	}
	if err := keeper.CheckCluster(ctx); errors.Is(err, secrets.ErrOtherCluster) {
		return err
	}
	return nil
}

// explainOutage names the value to set if the release has too few pods for a quorum.
func (p *Pod) explainOutage(ctx context.Context, outage error) error {
	ctx, cancel := context.WithTimeout(ctx, optionalCall)
	defer cancel()
	wanted, _ := p.wanted(ctx) // 0 if it is unknown
	if members := p.volumeMembers(); wanted > 0 && wanted <= members/2 {
		return fmt.Errorf("this volume's cluster has %d coordinators, but the release only %d; set coordinators.replicas=%d, and lower it again when all are ready: %w",
			members, wanted, len(p.Peers), outage)
	}
	return outage
}
