package instances

import (
	"context"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/task"
)

// maxGroupName limits what is looked up and cached. Runners refuse a longer name.
const maxGroupName = 253

// groups sends the concurrent starts of a group to one runner. The zero value is ready.
type groups struct {
	finding task.KeyLock
	sent    cache[sentMember]

	mu sync.Mutex
	// pins keeps a group on its runner while starts are in flight, even if its last member is deleted.
	pins map[agentKey]pin
}

type pin struct {
	runner string
	starts int
}

// claim returns a group's runner. For a new group it returns "", and other starts wait until
// release, which may be called more than once.
func (g *groups) claim(ctx context.Context, l Lister, key agentKey) (runner string, release func(), err error) {
	unlock, err := g.finding.Lock(ctx, key.agent+" "+key.name)
	if err != nil {
		return "", nil, err
	}
	runner = g.pinned(key)
	if runner == "" {
		last, _ := g.sent.get(key)
		runner, err = groupFinder{l, key, last}.find(ctx)
	}
	if runner == "" && err == nil {
		return "", sync.OnceFunc(unlock), nil
	}
	defer unlock()
	if err != nil {
		return "", nil, err
	}
	g.count(key, runner, 1)
	return runner, sync.OnceFunc(func() { g.count(key, runner, -1) }), nil
}

func (g *groups) pinned(key agentKey) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.pins[key].runner
}

func (g *groups) count(key agentKey, runner string, change int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pins == nil {
		g.pins = map[agentKey]pin{}
	}
	g.pins[key] = pin{runner, g.pins[key].starts + change}
	if g.pins[key].starts == 0 {
		delete(g.pins, key)
	}
}

// note remembers a start that the runner has not refused. err is the call's.
func (g *groups) note(key agentKey, runner string, err error) {
	if key.name != "" && len(key.name) <= maxGroupName && (err == nil || inDoubt(err)) {
		g.sent.put(key, sentMember{runner, err != nil}, doubtLife)
	}
}

// inDoubt reports whether a start that failed may have reached its runner.
func inDoubt(err error) bool { return !connect.IsWireError(err) && !declined(err) }
