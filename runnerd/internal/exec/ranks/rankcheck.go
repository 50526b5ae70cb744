package ranks

import (
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/gang"
	"skerry.internal/runnerd/internal/exec/reach"
)

// connectionCheck is rank 0's check of one set of hosts.
type connectionCheck struct {
	hosts  []*skerryv1.RankHost
	cancel context.CancelFunc
	done   chan struct{}
}

// follow keeps one check running for the hosts that the gang waits for.
func (c *connectionCheck) follow(ctx context.Context, head *gang.Head) {
	hosts := head.Unchecked()
	select {
	case <-c.done: // it decided nothing if the hosts are the same
	default:
		if gang.SameHosts(hosts, c.hosts) {
			return
		}
	}
	c.stop()
	if hosts == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	*c = connectionCheck{hosts, cancel, done}
	go func() {
		defer close(done)
		if err := reach.Check(ctx, hosts); ctx.Err() == nil {
			head.Checked(hosts, err)
		}
	}()
}

func (c *connectionCheck) stop() {
	if c.cancel != nil {
		c.cancel()
		<-c.done
	}
	*c = connectionCheck{}
}
