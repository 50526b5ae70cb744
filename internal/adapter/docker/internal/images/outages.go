package images

import (
	"cmp"
	"sync"
	"time"
)

// reconnectTime covers an election or the restart of a runner.
const reconnectTime = 45 * time.Second

// outages has the time since when each runner is known to be unreachable, so that one that stays down delays calls only once.
type outages struct {
	mu    sync.Mutex
	since map[string]time.Time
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
