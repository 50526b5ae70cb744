package devtest

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/e2e/internal/gate"
	"skerry.internal/internal/base/serverproof"
	"skerry.internal/internal/testkit/suitetest"
)

// gatedDev is a skerry dev under a condition. The daemon's own addresses never change, and the
// test gets those of the gate instead.
type gatedDev struct {
	*conditioned
	d *Dev
	// apiAddress, metricsAddress and e2bAddress are the daemon's.
	apiAddress, metricsAddress, e2bAddress string
	// stops close the gate's listeners.
	stops []func()
}

// startGated is Start under a condition.
func (d *Dev) startGated() {
	d.T.Helper()
	if d.gated == nil {
		d.gated = &gatedDev{d: d, apiAddress: suitetest.FreeAddress(d.T), metricsAddress: suitetest.FreeAddress(d.T), e2bAddress: suitetest.FreeAddress(d.T)}
		d.gated.conditioned = applyCondition(d.T, d.gated)
	}
	defer d.gated.hold()()
	if err := d.gated.start(); err != nil {
		d.T.Fatal(err)
	}
}

func (g *gatedDev) start() (err error) {
	g.closeListeners()
	if err := g.supplyTools(); err != nil {
		return err
	}
	g.d.Ready, err = g.launch()
	if err != nil {
		return err
	}
	if err := g.lender.follow(g.flag("--runner-config")); err != nil {
		return err
	}
	if err := g.away.resume(); err != nil {
		return err
	}
	if err := g.serveAPI(); err != nil {
		return err
	}
	return g.serveE2B()
}

func (g *gatedDev) launch(args ...string) (Ready, error) {
	var wrapper []string
	if g.lender != nil && len(g.d.Wrapper) > 0 {
		wrapper = withFUSE("slave") // the test's wrapper may change to an ordinary user
	}
	args = append(args, "--listen", g.apiAddress, "--metrics-listen", g.metricsAddress)
	return g.d.launch(wrapper, args, slices.Concat(g.runnerEnv(), visitsEnv(g.d.Dir), []string{"SKERRY_E2B_LISTEN=" + g.e2bAddress}))
}

// supplyTools puts the server of incomplete images where the wrappers of ordinary users copy the other programs.
func (g *gatedDev) supplyTools() error {
	if g.lender == nil || len(g.d.Wrapper) == 0 {
		return nil
	}
	return exec.Command("cp", "--remove-destination", filepath.Join(BinDir, "runnerd-tools"), g.d.Dir).Run()
}

// flag returns the value that the test gives to a flag of skerry dev, or "".
func (g *gatedDev) flag(name string) string {
	if i := slices.Index(g.d.Args, name); i >= 0 {
		return g.d.Args[i+1]
	}
	return ""
}

// serveAPI puts the gate in the daemon's place, also for the clients of its context file.
func (g *gatedDev) serveAPI() error {
	identity, err := serverproof.LoadIdentity(filepath.Join(g.d.Dir, "data", "coordinator", "dev-identity.pem"))
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", cmp.Or(g.flag("--listen"), "127.0.0.1:0"))
	if err != nil {
		return err
	}
	g.stops = append(g.stops, g.gate.Serve(identity.Listener(l), gate.Target{Address: g.apiAddress}))
	g.d.Ready.Endpoint = "http://" + l.Addr().String()
	file := filepath.Join(g.d.Dir, "context.json")
	context, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return os.WriteFile(file, bytes.ReplaceAll(context, []byte(g.apiAddress), []byte(l.Addr().String())), 0o600)
}

func (g *gatedDev) serveE2B() error {
	if !strings.HasPrefix(g.d.Ready.E2BURL, "http://") {
		return nil
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	g.stops = append(g.stops, g.gate.Serve(l, gate.Target{Address: g.e2bAddress}))
	g.d.Ready.E2BURL = "http://" + l.Addr().String()
	return nil
}

// holdForEnd is for a test that ends the daemon. Afterwards, connections to the gate are refused too. g may be nil.
func (g *gatedDev) holdForEnd() (release func()) {
	if g == nil {
		return func() {}
	}
	unlock := g.hold()
	return func() {
		g.away.suspend()
		g.closeListeners()
		unlock()
	}
}

func (g *gatedDev) closeListeners() {
	for _, stop := range g.stops {
		stop()
	}
	g.stops = nil
}

func (g *gatedDev) api() directAPI {
	token, _ := os.ReadFile(filepath.Join(g.d.Dir, "data", "dev.token")) // a call reports the missing token
	return directAPI{g.apiAddress, strings.TrimSpace(string(token))}
}

func (g *gatedDev) runnerLogs() string { return g.d.Log.String() }

func (g *gatedDev) runnerDirs() []string { return []string{filepath.Join(g.d.Dir, "data", "runner")} }

func (g *gatedDev) restart(random *rand.Rand) ([]string, error) {
	if !running(g.d.Cmd) {
		return nil, nil
	}
	awaitChips := g.noteFreeChips(g.d.T, g.api(), "")
	how, err := interrupt(g.d.Cmd, random)
	if err != nil {
		return nil, err
	}
	// The test's context file must keep the gate's address.
	ready, err := g.launch("--context", filepath.Join(g.d.Dir, "unused-context.json"))
	g.d.Ready.PID = ready.PID
	if err == nil {
		err = awaitChips()
	}
	return []string{"skerry dev (" + how + ")"}, err
}

func (g *gatedDev) home() *homeRunner {
	if len(g.d.Wrapper) > 0 && !g.d.singleID { // the test has built a host for one daemon
		return nil
	}
	env := slices.Clone(g.d.Extra)
	if count := g.flag("--fake-npus"); count != "" {
		env = append(env, "SKERRY_RUNNERD_NPU_DRIVERS=fake", "SKERRY_RUNNERD_NPU_FAKE="+count)
	}
	return &homeRunner{clusterDir: g.d.Dir, config: g.flag("--runner-config"), env: env, singleID: g.d.singleID, log: &g.d.Log}
}
