package routing

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/base/rpcerr"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// partialWait is how long a list that may be partial waits for a runner.
const partialWait = 3 * time.Second

// FanOut calls the runners of the workspaces concurrently. With partial, it
// returns the sorted names of those that are down or do not respond in time.
// Without, such a runner fails the call.
func FanOut[Page any](ctx context.Context, asked []*raftlogv1.Workspace, partial bool,
	ask func(context.Context, *raftlogv1.Workspace) (Page, error)) (pages []Page, missing []string, err error) {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	if partial {
		// Not a deadline: the runner would receive it and could report it first.
		defer time.AfterFunc(partialWait, cancel).Stop()
	}
	asked = oncePerRunner(asked)
	results, errs := make([]Page, len(asked)), make([]error, len(asked))
	var all sync.WaitGroup
	for i, ws := range asked {
		all.Go(func() {
			if results[i], errs[i] = ask(limited, ws); errs[i] != nil && limited.Err() != nil {
				errs[i] = cmp.Or[error](ctx.Err(), rpcerr.Unreachable(ws.GetRunner()))
			}
		})
	}
	all.Wait()
	for i, err := range errs {
		switch {
		case err == nil:
			pages = append(pages, results[i])
		case partial && rpcerr.RunnerGone(err):
			missing = append(missing, asked[i].GetRunner())
		default:
			return nil, nil, err
		}
	}
	return pages, missing, nil
}

// oncePerRunner sorts by runner and keeps the first workspace of each.
func oncePerRunner(all []*raftlogv1.Workspace) []*raftlogv1.Workspace {
	all = slices.SortedStableFunc(slices.Values(all), func(a, b *raftlogv1.Workspace) int { return cmp.Compare(a.GetRunner(), b.GetRunner()) })
	return slices.CompactFunc(all, func(a, b *raftlogv1.Workspace) bool { return a.GetRunner() == b.GetRunner() })
}

// NewestPage returns the newest limit items and the next page's token. Ids sort
// by time. more says that a runner has items beyond these.
func NewestPage[Item interface{ GetId() string }](items []Item, limit int, more bool) (page []Item, next string) {
	slices.SortFunc(items, func(a, b Item) int { return cmp.Compare(b.GetId(), a.GetId()) })
	page = items[:min(len(items), limit)]
	if len(page) > 0 && (more || len(items) > limit) {
		next = page[len(page)-1].GetId()
	}
	return page, next
}
