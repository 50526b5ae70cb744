package devtest

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"path"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"skerry.internal/e2e/internal/gate"
	skerryv1 "skerry.internal/proto/skerry/v1"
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
}

func newRestarts(t testing.TB, c cluster, g *gate.Gate, random *rand.Rand) *restarts {
	return &restarts{t: t, cluster: c, gate: g, random: random, next: 1 + random.IntN(2)}
}

func (*restarts) runnerEnv() []string { return nil }

func (r *restarts) beforeCall(call *http.Request) error {
	if r.changes >= r.next && !continuesACall(call) {
		if err := r.tryRestart(call); err != nil {
			return err
		}
	}
	if changesState(call) {
		r.changes++
	}
	return nil
}

func (r *restarts) tryRestart(call *http.Request) error {
	r.next = r.changes + 1
	if !r.gate.Idle() {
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

// continuesACall reports whether a request belongs to an earlier one, so that the moment before it is not between two calls.
// A page of the console belongs to its sign-in, because the console keeps no token on disk. The status of an E2B template
// belongs to its build, which runs in the listener, and skerry dev cannot restart its daemons without its listener.
func continuesACall(call *http.Request) bool {
	return strings.HasPrefix(call.URL.Path, "/ui") || strings.Contains(call.URL.Path, "/templates")
}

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
