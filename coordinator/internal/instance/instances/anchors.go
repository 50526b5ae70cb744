package instances

import (
	"context"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
)

// maxAnchorName limits what is looked up and cached. Runners refuse a longer name.
const maxAnchorName = 253

// anchors sends the concurrent starts that share an anchor to one runner. It serves one kind. The zero value is ready.
type anchors struct {
	finding task.KeyLock
	sent    cache[sentMember]

	mu sync.Mutex
	// pins keeps an anchor on its runner while starts are in flight, even if it is deleted.
	pins map[agentKey]pin
}

type pin struct {
	runner string
	starts int
}

// claim returns an anchor's runner. For a new one it returns "". Then, and for a storage runner, other starts wait until
// release, which may be called more than once.
func (g *anchors) claim(ctx context.Context, l Lister, kind anchorKind, key agentKey) (runner string, release func(), err error) {
	unlock, err := g.finding.Lock(ctx, key.agent+" "+key.name)
	if err != nil {
		return "", nil, err
	}
	runner = g.pinned(key)
	if runner == "" {
		last, _ := g.sent.get(key)
		runner, err = anchorFinder{l, kind, key, last}.find(ctx)
	}
	if err == nil && (runner == "" || l.Store.Read().Runner(runner).GetStorageOnly()) {
		return runner, sync.OnceFunc(unlock), nil
	}
	defer unlock()
	if err != nil {
		return "", nil, err
	}
	g.count(key, runner, 1)
	return runner, sync.OnceFunc(func() { g.count(key, runner, -1) }), nil
}

func (g *anchors) pinned(key agentKey) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.pins[key].runner
}

func (g *anchors) count(key agentKey, runner string, change int) {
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
func (g *anchors) note(key agentKey, runner string, err error) {
	if mayHaveJoined(key, err) {
		g.sent.put(key, sentMember{runner: runner, doubtful: err != nil}, doubtLife)
	}
}

// noteMember is note for a group. The census gets it too, for the record that is made if the runner goes down.
func (s *Starter) noteMember(group agentKey, l *links.Link, err error) {
	s.groups.note(group, l.Name, err)
	if mayHaveJoined(group, err) {
		l.Census.AddGroup(group.agent, group.name)
	}
}

// mayHaveJoined reports whether a call with this result may have given an anchor a member.
func mayHaveJoined(anchor agentKey, err error) bool {
	accepted := err == nil || inDoubt(err)
	return accepted && anchor.name != "" && len(anchor.name) <= maxAnchorName
}

// inDoubt reports whether a start that failed may have reached its runner.
func inDoubt(err error) bool { return !connect.IsWireError(err) && !declined(err) }
