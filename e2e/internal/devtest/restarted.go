package devtest

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"skerry.internal/e2e/internal/gate"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// restarts is the condition restarted: the daemons restart between two calls.
//
// The points are counted in calls that change something, because the number of reads depends on timing.
// The gaps between the points grow, so that n such calls cost about the square root of n restarts.
// A point at which another call is in flight moves to the next change.
type restarts struct {
	t       testing.TB
	cluster cluster
	gate    *gate.Gate
	random  *rand.Rand
	// changes counts the changing calls so far, and next is their number at the next point.
	changes, next int
	done          int
	// inSession is set once a call has opened a session. There are no further points.
	inSession bool
}

func newRestarts(t testing.TB, c cluster, g *gate.Gate, random *rand.Rand) *restarts {
	return &restarts{t: t, cluster: c, gate: g, random: random, next: 1 + random.IntN(2)}
}

func (*restarts) runnerEnv() []string { return nil }

func (r *restarts) beforeCall(call *http.Request) error {
	cleansUp := r.t.Context().Err() != nil // what the daemon needs to start may be gone
	if r.changes >= r.next && !r.inSession && !cleansUp && !followsABuild(call) {
		if err := r.tryRestart(call); err != nil {
			return err
		}
	}
	r.inSession = r.inSession || opensASession(call)
	if changesState(call) {
		r.changes++
	}
	return nil
}

func (r *restarts) tryRestart(call *http.Request) error {
	r.next = r.changes + 1
	if !r.gate.Idle() || slices.ContainsFunc(r.cluster.runnerDirs(), carriesConnections) {
		return nil
	}
	restarted, err := r.cluster.restart(r.random)
	if len(restarted) > 0 {
		r.done++
		r.next += r.random.IntN(2 + 4*r.done)
		r.t.Logf("condition: %s restarted before %s", strings.Join(restarted, " and "), path.Base(call.URL.Path))
	}
	return err
}

func (r *restarts) evidence() string {
	if r.done == 0 {
		return ""
	}
	return fmt.Sprintf("%d restarts in %d changes", r.done, r.changes)
}

// carriesConnections reports whether a sandbox of a runner has a network policy. The daemon relays its
// connections, so they are calls in flight too, although they do not pass the gate.
func carriesConnections(dataDir string) bool {
	sandboxes, _ := filepath.Glob(filepath.Join(dataDir, "egress", "[^.]*")) // the pattern is valid
	return len(sandboxes) > 0
}

// opensASession reports whether a call begins something that stays in flight between the client's calls:
// a sign-in to the console, which keeps no token on disk, or a host port, whose connections the daemon relays.
func opensASession(call *http.Request) bool {
	return strings.HasPrefix(call.URL.Path, "/ui") || strings.HasPrefix(call.URL.Path, "/"+rpc.HostPortServiceName+"/")
}

// followsABuild reports whether a call may ask for the status of an E2B template. Its build runs in the
// listener, and skerry dev cannot restart its daemons without that.
func followsABuild(call *http.Request) bool { return strings.Contains(call.URL.Path, "/templates") }

// changesState goes by an RPC's declared effect, and otherwise by the HTTP method.
func changesState(call *http.Request) bool {
	name := strings.ReplaceAll(strings.TrimPrefix(call.URL.Path, "/"), "/", ".")
	method, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name))
	if err != nil {
		return call.Method != http.MethodGet
	}
	rule, _ := proto.GetExtension(method.Options(), skerryv1.E_Rule).(*skerryv1.Rule)
	return rule.GetEffect() != skerryv1.Effect_EFFECT_READ
}

// interrupt ends a daemon as a crash or an admin would, and describes how.
func interrupt(cmd *exec.Cmd, random *rand.Rand) (how string, err error) {
	if random.IntN(2) == 0 {
		_ = cmd.Process.Kill() // Wait reports the signal
		_ = cmd.Wait()
		return "killed", nil
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return "", err
	}
	return "stopped", cmd.Wait()
}
