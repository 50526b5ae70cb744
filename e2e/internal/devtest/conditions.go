package devtest

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/gate"
	"skerry.internal/internal/testkit/condition"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// activeCondition is empty in an ordinary run.
var activeCondition = os.Getenv(condition.Env)

// cluster is what a condition needs from a test's daemons.
type cluster interface {
	// api returns the coordinator's own address, which bypasses the gate.
	api() directAPI
	// runnerLogs returns what the runners have logged.
	runnerLogs() string
	// runnerDirs returns the runners' data directories.
	runnerDirs() []string
	// restart restarts some of the daemons, and waits until they are ready. It returns their
	// names, or none if the test has stopped a daemon itself.
	restart(random *rand.Rand) ([]string, error)
	// home describes the runner that the condition away copies. It returns nil if there is none to copy.
	home() *homeRunner
}

// interference is one condition's work on one cluster. The gate's lock is held during all calls.
type interference interface {
	// runnerEnv returns more variables for the cluster's runners.
	runnerEnv() []string
	// beforeCall runs before each call of a client is forwarded.
	beforeCall(*http.Request) error
	// evidence describes what the condition has done to the cluster. It is empty if that is nothing.
	evidence() string
}

// conditioned is a cluster under the active condition. The test's clients reach it through a gate.
type conditioned struct {
	gate gate.Gate
	interference
	// lender is set under the condition cold.
	lender *lender
	// away is set under the condition away.
	away *away
	// ended is set when the test's cleanup has reached the cluster.
	ended bool
	// listedChips is set once a client has asked for the chips' states.
	listedChips bool
}

// applyCondition returns nil in an ordinary run.
func applyCondition(t testing.TB, target cluster) *conditioned {
	t.Helper()
	if activeCondition == "" {
		return nil
	}
	c := &conditioned{}
	seed := cmp.Or(os.Getenv(suitetest.SampleEnv), "1")
	random := rand.New(rand.NewChaCha8(sha256.Sum256([]byte(seed + " " + t.Name()))))
	switch activeCondition {
	case condition.Cold:
		c.lender = &lender{t: t, cluster: target, dir: t.TempDir()}
		c.interference = newCold(target, c.lender, random)
	case condition.Restarted:
		c.interference = newRestarts(t, target, &c.gate, random)
	case condition.Away:
		c.away = newAway(t, target, random)
		c.interference = c.away
	default:
		t.Fatalf("%s: unknown condition %q; use one of %s", condition.Env, activeCondition, strings.Join(condition.All, ", "))
	}
	c.gate.Hook = func(r *http.Request) error {
		if c.ended {
			return nil
		}
		c.listedChips = c.listedChips || r.URL.Path == rpc.NPUServiceListDevicesProcedure
		err := c.beforeCall(r)
		if err != nil {
			t.Errorf("the condition %s failed before %s: %v", activeCondition, r.URL.Path, err)
		}
		return err
	}
	t.Cleanup(func() { c.end(t) })
	return c
}

func (c *conditioned) end(t testing.TB) {
	defer c.hold()()
	c.ended = true
	if evidence := c.evidence(); evidence != "" {
		t.Attr(condition.EffectAttr, evidence)
	}
	c.lender.end()
	c.away.end()
}

// hold keeps the condition from changing the cluster until release is called. c may be nil.
func (c *conditioned) hold() (release func()) {
	if c == nil {
		return func() {}
	}
	c.gate.Lock()
	return c.gate.Unlock
}

// directAPI is a coordinator, with an admin's token.
type directAPI struct{ address, token string }

func (a directAPI) connection() (connect.HTTPClient, string) {
	return &http.Client{Transport: BearerTransport{&http.Transport{DisableKeepAlives: true}, a.token}}, "http://" + a.address
}

// connected returns the runners that have a link to the coordinator, by name.
func (a directAPI) connected(t testing.TB) (map[string]*skerryv1.Runner, error) {
	res, err := rpc.NewRunnerServiceClient(a.connection()).ListRunners(waittest.Context(t), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
	if err != nil {
		return nil, err
	}
	runners := map[string]*skerryv1.Runner{}
	for _, r := range res.Msg.GetRunners() {
		// Unlike the state, the capacity does not outlive the link.
		if r.GetState() == skerryv1.RunnerUp && r.GetCapacity() != nil {
			runners[r.GetName()] = r
		}
	}
	return runners, nil
}

// awaitLinks waits until all the runners are connected, or until none of them is.
func (a directAPI) awaitLinks(t testing.TB, want bool, names ...string) error {
	return waittest.Poll(t, func() error {
		runners, err := a.connected(t)
		for _, name := range names {
			if err == nil && (runners[name] != nil) != want {
				err = fmt.Errorf("runner %s is connected: %t", name, !want)
			}
		}
		return err
	})
}
