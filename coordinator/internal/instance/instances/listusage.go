package instances

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// usageWait is how long a list waits for the runners to measure their instances.
const usageWait = 10 * time.Second

// addUsage sets the usage of the instances that req has listed. Measuring can take a busy runner longer than
// a list waits for it, so it is a second request. If that fails, the runner's instances are listed without usage.
func (l Lister) addUsage(ctx context.Context, asked []*raftlogv1.Workspace, req *skerryv1.ListInstancesRequest, listed []*skerryv1.Instance) {
	ctx, cancel := context.WithTimeout(ctx, usageWait)
	defer cancel()
	req = proto.CloneOf(req)
	req.Usage = true
	live := map[string][]*skerryv1.Instance{}
	for _, i := range listed {
		if i.GetState() == skerryv1.InstanceRunning || i.GetState() == skerryv1.InstancePaused {
			live[i.GetRunner()] = append(live[i.GetRunner()], i)
		}
	}
	var all sync.WaitGroup
	for _, at := range asked {
		if here := live[at.GetRunner()]; len(here) > 0 {
			all.Go(func() {
				used := l.usageOn(ctx, at, req)
				for _, i := range here {
					i.Usage = used[i.GetId()]
				}
			})
		}
	}
	all.Wait()
}

// usageOn returns the usage on one runner by instance ID, or nil if the runner fails or is too old.
func (l Lister) usageOn(ctx context.Context, at *raftlogv1.Workspace, req *skerryv1.ListInstancesRequest) map[string]*skerryv1.InstanceUsage {
	if link := l.Links.Get(at.GetRunner()); link == nil || !link.KeepsHistory() {
		return nil
	}
	page, err := l.page(ctx, at, req)
	if err != nil {
		return nil
	}
	used := map[string]*skerryv1.InstanceUsage{}
	for _, i := range page.Msg.GetInstances() {
		used[i.GetId()] = i.GetUsage()
	}
	return used
}
