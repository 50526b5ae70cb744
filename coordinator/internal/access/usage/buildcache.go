package usage

import (
	"context"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// dropRounds is one for the steps of deleted images, and one for other idle steps.
const dropRounds = 2

// withoutBuildCache is withLiveStorage, but drops the caller's cached build steps while the quota is used up.
func (g *Guard) withoutBuildCache(ctx context.Context, q *skerryv1.Quota, caller string) *skerryv1.QuotaStatus {
	status := g.withLiveStorage(ctx, q, caller)
	var holders []*links.Link
	for _, l := range g.Links.All() {
		if _, bytes := links.Sum(l.Census.Report(), map[string]bool{caller: true}); bytes > 0 {
			holders = append(holders, l)
		}
	}
	for range dropRounds {
		used := status.GetUsed().GetStorageBytes()
		if used < q.GetStorageBytes() || len(holders) == 0 {
			break
		}
		task.Each(holders, links.MaxConcurrent, func(_ int, l *links.Link) {
			_ = l.DropBuildSteps(ctx, caller) // the refusal follows
		})
		status = g.withLiveStorage(ctx, q, caller)
		if status.GetUsed().GetStorageBytes() == used {
			break
		}
	}
	return status
}
