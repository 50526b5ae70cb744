package images

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// reconnectTime covers an election or the restart of a runner.
const reconnectTime = 45 * time.Second

// outages has the time since when each runner is known to be unreachable, so that one that stays down delays calls only once.
type outages struct {
	mu    sync.Mutex
	since map[string]time.Time
	// holders has the runners on which each ID of the agent's own images was last found.
	holders map[string][]string
}

// anyNew takes all runners that are unreachable now, and reports whether one of them may be about to reconnect.
func (o *outages) anyNew(runners []string) (found bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	since := map[string]time.Time{}
	for _, name := range runners {
		since[name] = cmp.Or(o.since[name], time.Now())
		found = found || time.Since(since[name]) < reconnectTime
	}
	o.since = since
	return found
}

// checkLookup returns an error if an image that was asked for by its ID, and that cannot be pulled, is missing
// because its runners are unreachable. The coordinator reports that only for names.
func (o *outages) checkLookup(name string, res *skerryv1.ListImagesResponse) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	last := o.holders[name]
	responded := func(runner string) bool { return !slices.Contains(res.UnreachableRunners, runner) }
	if len(res.Images) == 0 && len(last) > 0 && !slices.ContainsFunc(last, responded) {
		return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "wait until it is up, or build or load the image again",
			"the image %.200q is on runner %q, which is unreachable", name, last[0]).Retry()
	}
	if o.holders == nil {
		o.holders = map[string][]string{}
	}
	delete(o.holders, name)
	for _, m := range res.Images {
		if strings.HasPrefix(name, idPrefix) && m.Agent != "" {
			o.holders[name] = append(o.holders[name], m.Runners...)
		}
	}
	return nil
}
