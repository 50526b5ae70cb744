package devtest

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/condition"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// returnWait limits how long a call is held for a return. Skerry keeps some workspaces on a visit for reasons that
// no list shows, such as a transfer.
const returnWait = 3 * time.Second

// away is the condition away: every command that can visit a second runner does so.
//
// That runner joins before the first command, so a test without commands never sees it. The points at which
// idle workspaces return are counted as those of restarts are. resume, suspend and end accept nil.
type away struct {
	t       testing.TB
	cluster cluster
	random  *rand.Rand
	// second is nil before the first command.
	second *secondRunner
	// changes counts the changing calls since that command, and next is their number at the next point.
	changes, next int
	justChanged   bool
	returns       int
}

func newAway(t testing.TB, c cluster, random *rand.Rand) *away {
	return &away{t: t, cluster: c, random: random, next: 1 + random.IntN(2)}
}

// visitsEnv returns the coordinator's variable for the file through which the condition directs visits.
func visitsEnv(clusterDir string) []string {
	if activeCondition != condition.Away {
		return nil
	}
	return []string{"SKERRY_TEST_VISITS=" + visitsFile(clusterDir)}
}

func visitsFile(clusterDir string) string { return filepath.Join(clusterDir, "visits") }

// runnerEnv declares the runners' package sources the same, as they are on one host. Otherwise no environment would change on a visit.
func (*away) runnerEnv() []string { return []string{"SKERRY_RUNNERD_ENVIRONMENTS_SHARED_ID=one-host"} }

func (a *away) beforeCall(call *http.Request) error {
	select {
	case <-a.t.Context().Done(): // the test cleans up
		return nil
	default:
	}
	if a.second == nil && mayStartCommand(call) {
		if err := a.join(); err != nil {
			return err
		}
	}
	if a.second == nil {
		return nil
	}
	// A test may poll, so only the first read after a change is a point.
	changing := changesState(call)
	if a.changes >= a.next && (changing || a.justChanged) {
		if err := a.returnIdle(call); err != nil {
			return err
		}
	}
	a.justChanged = changing
	if changing {
		a.changes++
	}
	return nil
}

func mayStartCommand(call *http.Request) bool {
	starts := []string{rpc.ExecutionServiceRunShellProcedure, rpc.ExecutionServiceRunCommandProcedure, rpc.NPUServiceSubmitJobProcedure}
	return slices.Contains(starts, call.URL.Path) || strings.HasPrefix(call.URL.Path, "/mcp")
}

func (a *away) join() (err error) {
	home := a.cluster.home()
	if home == nil {
		return nil
	}
	a.second, err = newSecondRunner(a.t, home, a.cluster.api())
	if err != nil {
		return err
	}
	if err := a.direct(AwayRunner); err != nil {
		return err
	}
	return a.second.start(a.t, a.cluster.api())
}

// direct replaces the file that the coordinator reads.
func (a *away) direct(text string) error {
	file := visitsFile(a.second.home.clusterDir)
	if err := os.WriteFile(file+".new", []byte(text), 0o644); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// returnIdle brings the idle workspaces home. If there is none, the point moves on.
func (a *away) returnIdle(call *http.Request) error {
	if !a.hasIdleVisitor() {
		return nil
	}
	if err := a.direct(AwayRunner + " return"); err != nil {
		return err
	}
	stays := true
	for deadline := time.Now().Add(returnWait); stays && time.Now().Before(deadline); stays = a.hasIdleVisitor() {
		time.Sleep(20 * time.Millisecond)
	}
	if !stays {
		a.returns++
		a.t.Logf("condition: idle workspaces returned before %s", path.Base(call.URL.Path))
	}
	a.next = a.changes + 1 + a.random.IntN(2+2*a.returns)
	return a.direct(AwayRunner)
}

// hasIdleVisitor also counts a workspace that is on its way home. It is false if the test has stopped the coordinator.
func (a *away) hasIdleVisitor() bool {
	workspaces, unfinished, _ := a.look()
	return slices.ContainsFunc(workspaces, func(ws *skerryv1.Workspace) bool {
		absent := ws.GetVisiting() != "" || ws.GetState() == skerryv1.WorkspaceRestoring
		return absent && len(unfinished[ws.GetId()]) == 0
	})
}

// look returns all workspaces, and the states of their unfinished executions by workspace.
func (a *away) look() (workspaces []*skerryv1.Workspace, unfinished map[string][]string, err error) {
	ctx, api := waittest.Context(a.t), a.cluster.api()
	listed, err := rpc.NewWorkspaceServiceClient(api.connection()).ListWorkspaces(ctx, connect.NewRequest(&skerryv1.ListWorkspacesRequest{All: true, Limit: 1000}))
	if err != nil {
		return nil, nil, err
	}
	active, err := rpc.NewExecutionServiceClient(api.connection()).ListExecutions(ctx, connect.NewRequest(&skerryv1.ListExecutionsRequest{Everybody: true, Limit: 200}))
	if err != nil {
		return nil, nil, err
	}
	unfinished = map[string][]string{}
	for _, e := range active.Msg.GetExecutions() {
		unfinished[e.GetWorkspace()] = append(unfinished[e.GetWorkspace()], e.GetState())
	}
	return listed.Msg.GetWorkspaces(), unfinished, nil
}

// trees returns the directories that the workspaces of a skerry dev use now. It waits for a command
// that is about to start, because its workspace may still move.
func (a *away) trees() (trees []string, err error) {
	home := filepath.Join(a.cluster.runnerDirs()[0], "workspaces")
	visited := filepath.Join(a.second.dataDir(), "workspaces")
	if a.second.cmd == nil { // the daemons are down, so nobody knows which copy counts
		atHome, _ := filepath.Glob(filepath.Join(home, "*", "tree")) // the pattern is valid
		visitors, _ := filepath.Glob(filepath.Join(visited, "*", "tree"))
		return append(atHome, visitors...), nil
	}
	var workspaces []*skerryv1.Workspace
	err = waittest.Poll(a.t, func() error {
		_, unfinished, err := a.look()
		if err != nil {
			return err
		}
		states := slices.Concat(slices.Collect(maps.Values(unfinished))...)
		if len(states) > 0 && !slices.Contains(states, skerryv1.StateRunning) {
			return errors.New("no command has started")
		}
		workspaces, _, err = a.look()
		return err
	})
	for _, ws := range workspaces {
		dir := home
		if ws.GetVisiting() != "" {
			dir = visited
		}
		trees = append(trees, filepath.Join(dir, ws.GetId(), "tree"))
	}
	return trees, err
}

// evidence comes from the second runner itself.
func (a *away) evidence() string {
	if a.second == nil {
		return ""
	}
	const ended = `msg="execution ended"`
	visited := strings.Count(a.second.log.String(), ended)
	if visited == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d commands ended on a visit, %d returns", visited, strings.Count(a.cluster.runnerLogs(), ended), a.returns)
}

// suspend follows the end of a skerry dev, so that a test of a restart also restarts the runner of its commands.
func (a *away) suspend() {
	if a != nil && a.second != nil {
		a.second.kill()
	}
}

// resume follows the start of a coordinator. It returns when the second runner is connected.
func (a *away) resume() error {
	switch {
	case a == nil || a.second == nil:
		return nil
	case a.second.cmd != nil:
		return a.cluster.api().awaitLinks(a.t, true, AwayRunner)
	}
	a.second.home = a.cluster.home() // the test may have changed its settings
	return a.second.start(a.t, a.cluster.api())
}

func (a *away) end() {
	if a == nil || a.second == nil {
		return
	}
	a.second.kill()
	(&Dev{T: a.t}).RemoveData(a.second.dir)
}
