package devtest

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/e2e/internal/gate"
	"skerry.internal/internal/testkit/waittest"
)

// gatedApart is an Apart under a condition. Its runners connect to the coordinator directly.
type gatedApart struct {
	*conditioned
	a *Apart
	// target is where the gate sends calls, and front is the address that the test uses instead.
	target, front string
	adminToken    string
	// runners has those that the test has started with Node.
	runners map[string]*Process
	// first is the first of those.
	first *Process
	// stop closes the gate's listener. It is nil while that is closed.
	stop func()
}

// applyCondition puts a gate in front of the coordinator's endpoint, which must be plain HTTP.
func (a *Apart) applyCondition() {
	if activeCondition == "" {
		return
	}
	g := &gatedApart{a: a, target: strings.TrimPrefix(a.Ready.Endpoint, "http://"), front: FreePort(a.T), adminToken: a.Ready.Token, runners: map[string]*Process{}}
	g.conditioned = applyCondition(a.T, g)
	a.gatedApart = g
	a.Head.gated = g
	a.Ready.Endpoint = "http://" + g.front
	g.started(a.Head)
}

// adopt puts a runner under the condition before its first start. g may be nil.
func (g *gatedApart) adopt(name string, runner *Process) {
	if g == nil {
		return
	}
	defer g.hold()()
	g.runners[name] = runner
	g.first = cmp.Or(g.first, runner)
	runner.gated = g
	runner.env = g.runnerEnv()
}

// adoptInPool is adopt for a PoolSite. A pilot is never restarted, because its job would end. g may be nil.
func (g *gatedApart) adoptInPool(name string, runner *Process) {
	if g == nil {
		return
	}
	if name == storeName {
		g.adopt(name, runner)
	} else {
		runner.env = g.runnerEnv()
	}
}

// routeOfStore returns the address at which a pool's storage runner reaches the coordinator.
// That runner already lends all images, so the condition cold only slows its link. g may be nil.
func (g *gatedApart) routeOfStore(coordinator string) string {
	if g == nil || g.lender == nil {
		return coordinator
	}
	defer g.hold()()
	address, err := g.lender.yield(coordinator)
	if err != nil {
		g.a.T.Fatal(err)
	}
	return address
}

// holdGate is hold for a g that may be nil.
func (g *gatedApart) holdGate() (release func()) {
	if g == nil {
		return func() {}
	}
	return g.hold()
}

// started is called when the test has started a daemon. g may be nil.
func (g *gatedApart) started(p *Process) {
	if g == nil {
		return
	}
	var err error
	if p != g.a.Head {
		err = g.lender.follow(p.Args[slices.Index(p.Args, "--config")+1])
	} else if err = g.listen(); err == nil {
		err = g.lender.follow("")
	}
	if err == nil && p == g.a.Head {
		err = g.away.resume()
	}
	if err != nil {
		p.T.Fatal(err)
	}
}

func (g *gatedApart) listen() error {
	g.ended(g.a.Head)
	l, err := net.Listen("tcp", g.front)
	if err != nil {
		return err
	}
	head := g.a.Head.Cmd
	g.stop = g.gate.Serve(l, gate.Target{Address: g.target, Starting: func() bool { return running(head) }})
	return nil
}

// ended is called when the test has ended a daemon. g may be nil.
func (g *gatedApart) ended(p *Process) {
	if g != nil && p == g.a.Head && g.stop != nil {
		g.stop()
		g.stop = nil
	}
}

func (g *gatedApart) api() directAPI { return directAPI{g.target, g.adminToken} }

func (g *gatedApart) runnerLogs() string {
	var logs strings.Builder
	for _, runner := range g.a.Nodes {
		logs.WriteString(runner.Log.String())
	}
	return logs.String()
}

func (g *gatedApart) runnerDirs() (dirs []string) {
	for name := range g.runners {
		dirs = append(dirs, filepath.Join(g.a.Dir, name))
	}
	return dirs
}

// restart restarts the coordinator, or one of the connected runners.
func (g *gatedApart) restart(random *rand.Rand) ([]string, error) {
	if !running(g.a.Head.Cmd) {
		return nil, nil
	}
	var connected []string
	err := waittest.Poll(g.a.T, func() error { // the test may have started the coordinator just now
		runners, err := g.api().connected(g.a.T)
		connected = slices.Sorted(maps.Keys(runners))
		return err
	})
	if err != nil {
		return nil, err
	}
	// A suspended runner would not connect again.
	suspended := func(name string) bool { return g.runners[name] != nil && !running(g.runners[name].Cmd) }
	if slices.ContainsFunc(connected, suspended) {
		return nil, nil
	}
	candidates := slices.DeleteFunc(slices.Clone(connected), func(name string) bool { return g.runners[name] == nil })
	if len(candidates) == 0 || random.IntN(2) == 0 {
		return g.restartCoordinator(connected, random)
	}
	return g.restartRunner(candidates[random.IntN(len(candidates))], random)
}

func (g *gatedApart) restartCoordinator(connected []string, random *rand.Rand) ([]string, error) {
	how, err := interrupt(g.a.Head.Cmd, random)
	if err == nil {
		err = g.a.Head.relaunch()
	}
	if err == nil {
		err = g.api().awaitLinks(g.a.T, true, connected...)
	}
	return []string{"the coordinator (" + how + ")"}, err
}

func (g *gatedApart) restartRunner(name string, random *rand.Rand) ([]string, error) {
	awaitChips := g.noteFreeChips(g.a.T, g.api(), name)
	how, err := interrupt(g.runners[name].Cmd, random)
	if err == nil {
		err = g.api().awaitLinks(g.a.T, false, name)
	}
	if err == nil {
		err = g.runners[name].relaunch()
	}
	if err == nil {
		err = g.api().awaitLinks(g.a.T, true, name)
	}
	if err == nil {
		err = awaitChips()
	}
	return []string{"runner " + name + " (" + how + ")"}, err
}

// home is the test's first runner. A pool's workspaces do not visit.
func (g *gatedApart) home() *homeRunner {
	if g.first == nil || len(g.first.Wrapper) > 0 || g.runners[storeName] != nil {
		return nil
	}
	return &homeRunner{clusterDir: g.a.Dir, config: g.first.Args[slices.Index(g.first.Args, "--config")+1], log: &g.first.Log}
}
