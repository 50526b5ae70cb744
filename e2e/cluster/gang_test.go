package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var threeRunners = []string{"r1", "r2", "r3"}

// The cases share one cluster, and each leaves all chips free.
//
//skerry:test alone needs=torch
func TestGangsWithPyTorch(t *testing.T) {
	g := upForGangs(t, 3)
	for _, c := range []struct {
		name string
		run  func(*gangbed, user)
	}{
		{"torchrun", gangRunsTorch}, {"files", gangFiles}, {"failure", gangRankFails}, {"cancel", gangIsCancelled}, {"compete", gangsCompete},
		{"grace", gangSaves}, {"kill", gangIsKilled}, {"variables", gangVariables}, {"connection", gangLacksAConnection},
		{"workload", gangWorkload}, {"mcp", gangThroughMCP}, {"refusals", gangRefusals}, {"restarts", gangSurvivesRestarts}, {"crash", gangsLoseARunner},
	} {
		t.Run(c.name, func(t *testing.T) {
			u := g.newUser(t, c.name)
			t.Cleanup(func() { _, _ = u.command.run("agent", "cancel", c.name) }) // after a failure
			c.run(g, u)
			g.asAdmin(t).awaitFreeChips(threeRunners...)
		})
	}
}

func gangRunsTorch(_ *gangbed, u user) {
	u.skerry("env", "create", "--runner", "r1", "--name", "train", "--language", "python", "--manager", "pip", "torchlink")
	trainsWith(u, "torchrun", "--env", "train")
}

func trainsWith(u user, torchrun string, flags ...string) {
	u.put("train.py")
	out := u.skerry(gangArgs(3, torchrun+" train.py", append(flags, "--npu", "1")...)...)
	u.wantAll(out, "[rank 0] worker 0 of 3: sum 6\n", "[rank 1] worker 1 of 3: sum 6\n", "[rank 2] worker 2 of 3: sum 6\n")

	// This rendezvous gives the workers a host name, and numbers the nodes itself.
	out = u.skerry(gangArgs(2, torchrun+` --rdzv-backend c10d --rdzv-endpoint "$MASTER_ADDR:$MASTER_PORT" train.py`, append(flags, "--npu", "2")...)...)
	for worker := range 4 {
		u.wantAll(out, fmt.Sprintf("] worker %d of 4: sum 10\n", worker))
	}
}

func gangFiles(g *gangbed, u user) {
	u.sh(u.token, "r1", "echo input >in")
	e := u.await(u.startGang(2, `mkdir out; echo "$(cat in) $SKERRY_NODE_RANK" | tee out/result >/data/shared/files$SKERRY_NODE_RANK`), skerryv1.StateCompleted)
	branch := e.Ranks[1].Branch
	u.wantAll(u.skerry("exec", "status", e.Id), "skerry file get --branch "+branch+" -r PATH")
	u.wantAll(u.console("executions/"+e.Id), "skerry file get --branch "+branch)
	u.wantAll(u.skerry("file", "cat", "--runner", "r1", "out/result"), "input 0\n")
	local := u.t.TempDir()
	u.skerry("file", "get", "--branch", branch, "-r", "out", local)
	for _, name := range []string{local + "/out/result", filepath.Join(u.volume, "files1")} {
		text, err := os.ReadFile(name)
		noError(u.t, err)
		u.wantAll(string(text), "input 1\n")
	}
	if all := u.workspaces(u.token); len(all) != 1 {
		u.t.Errorf("a rank's copy is listed as a workspace: %+v", all)
	}
	u.refused("file", "put", "--branch", branch, "testdata/train.py", "new")
	u.wantAll(g.newUser(u.t, "stranger").refused("file", "cat", "--branch", branch, "out/result"), "no such branch")
}

func gangRankFails(_ *gangbed, u user) {
	id := u.startGang(3, `echo up; [ $SKERRY_NODE_RANK = 2 ] || exec sleep 1000; `+waitFor("fail")+`; echo broken >&2; exit 7`, "--npu", "2")
	u.awaitLine(id, 3, "up")
	u.release("fail")
	inbox := func() string { return u.skerry("inbox", "--keep") }
	waittest.Until(u.t, "an inbox entry", func() bool { return strings.Contains(inbox(), id) }) // waiting for the record would suppress it
	e := u.await(id, skerryv1.StateFailed)
	if v := e.Verdict; v.GetRank() != 2 || v.GetExitCode() != 7 {
		u.t.Errorf("verdict %v", v)
	}
	for _, r := range e.Ranks {
		if !skerryv1.Terminal(r.State) {
			u.t.Errorf("the gang has ended before %v", r)
		}
	}
	u.wantAll(e.Stderr.GetText(), "[rank 2] broken\n")
	u.wantAll(u.skerry("exec", "list"), "exited 7 on rank 2", "[3 nodes]")
	u.wantAll(u.skerry("mcp", "call", "execution_status", fmt.Sprintf(`{"execution_id": %q}`, id)), "rank 2 on "+e.Ranks[2].Runner+" failed first")
	u.awaitFreeChips(threeRunners...)

	// Each runner reports its completions in order, so a rank's entry would precede these.
	var markers []string
	for _, runner := range threeRunners {
		markers = append(markers, u.start(u.token, waitFor("markers"), map[string]any{"runner": runner, "volumes": []string{"shared"}}).ID)
	}
	u.release("markers")
	for _, marker := range markers {
		waittest.Until(u.t, "an inbox entry", func() bool { return strings.Contains(inbox(), marker) })
	}
	if u.wantAll(inbox(), "rank 2"); strings.Count(inbox(), "execution_end") != 1+len(markers) {
		u.t.Errorf("want one entry for the gang:\n%s", inbox())
	}
}

func gangIsCancelled(g *gangbed, u user) {
	id := u.startGang(3, "echo up; sleep 1000", "--npu", "1")
	u.awaitLine(id, 3, "up")
	running, admin := time.Now(), g.asAdmin(u.t)
	for _, r := range u.status(id).Ranks {
		u.wantAll(u.skerry("npu", "leases", "--runner", r.Runner), fmt.Sprintf("%s rank %d", id, r.Rank))
	}
	u.wantAll(admin.skerry("exec", "list", "--everybody"), "rank 1 of "+id, "rank 2 of "+id)
	u.wantAll(admin.console("queue"), "rank 1 of "+id)
	u.wantAll(admin.console("devices"), id+" rank 2")
	var mine skerryv1.ListExecutionsResponse
	if u.into(&mine, "exec", "list"); len(mine.Executions) != 1 {
		u.t.Errorf("want one execution: %v", &mine)
	}
	leased := 3 * time.Since(running)
	u.skerry("exec", "cancel", id)
	for _, r := range u.await(id, skerryv1.StateCancelled).Ranks {
		if r.State != skerryv1.StateCancelled {
			u.t.Errorf("not cancelled: %v", r)
		}
	}
	var usage skerryv1.GetUsageResponse
	waittest.Until(u.t, "one execution with the device hours of all ranks", func() bool {
		u.into(&usage, "usage")
		return usage.GetTotal().GetDeviceHours() >= leased.Hours() && usage.GetTotal().GetExecutions() == 1
	})
}

// Each gang needs all chips, and their ranks 0 are on different runners.
func gangsCompete(g *gangbed, u user) {
	other := g.newUser(u.t, "rival")
	u.skerry("sh", "--runner", "r2", "--npu", "1", "--volume", "shared", "--background", waitFor("small"))
	waittest.Until(u.t, "a lease", func() bool { return len(u.leases("r2")) == 1 })
	order := filepath.Join(u.volume, "order")
	noError(u.t, errors.Join(os.WriteFile(order, nil, 0o666), os.Chmod(order, 0o666)))
	written := func() string {
		text, err := os.ReadFile(order)
		noError(u.t, err)
		return string(text)
	}
	const line = "printf $NAME >>/data/shared/order; sleep 0.5; printf $NAME >>/data/shared/order"
	a, b := u.startGang(3, line, "--npu", "2", "--env", "NAME=a"), other.startGang(3, line, "--npu", "2", "--env", "NAME=b", "--runner", "r3")
	admin := g.asAdmin(u.t)
	waittest.Until(u.t, "both gangs waiting without chips", func() bool {
		return strings.Contains(u.status(a).WaitingFor, "devices") && strings.Contains(other.status(b).WaitingFor, "devices") && len(admin.leases(threeRunners...)) == 1
	})
	if got := written(); got != "" {
		u.t.Errorf("ranks started while a chip was busy: %s", got)
	}
	u.release("small")
	u.await(a, skerryv1.StateCompleted)
	other.await(b, skerryv1.StateCompleted)
	if got := written(); got != "aaaaaabbbbbb" && got != "bbbbbbaaaaaa" {
		u.t.Errorf("the gangs overlapped: %s", got)
	}
}

func gangWorkload(_ *gangbed, u user) {
	u.wantAll(u.skerry("npu", "workloads", "--runner", "r1"), "1 on each of 2 to 3 nodes")
	for flag, nodes := range map[string]int{"0": 2, "3": 3} {
		var job skerryv1.Job
		u.into(&job, "npu", "submit", "test.gang", "--runner", "r1", "--nodes", flag, "--wait", "5m")
		for rank := range nodes {
			u.wantAll(u.skerry("npu", "logs", job.Id), fmt.Sprintf("[rank %d] node %[1]d of %d\n", rank, nodes))
		}
	}
	if list := u.skerry("npu", "list"); strings.Count(list, "job_") != 2 || !strings.Contains(list, "[3 nodes]") {
		u.t.Errorf("want two jobs:\n%s", list)
	}
	u.wantAll(u.refused("npu", "submit", "test.gang", "--runner", "r1", "--nodes", "4"), "nodes")
}

func gangThroughMCP(_ *gangbed, u user) {
	out := u.skerry("mcp", "call", "run_shell", `{"command": "echo node $SKERRY_NODE_RANK | tee note", "nodes": 2, "network": "fabric", "wait_ms": 30000}`)
	u.wantAll(out, "[rank 0] node 0\n", "[rank 1] node 1\n", "rank 1 on r")
	branch := regexp.MustCompile(`branch (\S+),`).FindStringSubmatch(out)
	if branch == nil {
		u.t.Fatalf("no branch in:\n%s", out)
	}
	u.sh(u.token, "", "rm note")
	u.skerry("mcp", "call", "agent_defaults", `{"live": true}`) // it must not apply to a branch
	for tool, c := range map[string]struct{ args, want string }{
		"read_file": {`"path": "note"`, "node 1"}, "list_files": {`"path": "."`, "note"},
		"grep_files": {`"pattern": "node"`, "note:1:node 1"}, "glob_files": {`"pattern": "n*"`, "1 files match"},
	} {
		u.wantAll(u.skerry("mcp", "call", tool, fmt.Sprintf(`{"branch": %q, %s}`, branch[1], c.args)), c.want)
	}
}

func gangRefusals(g *gangbed, u user) {
	u.wantAll(g.asAdmin(u.t).create("unlisted").refused(gangArgs(2, "true")...), "fabric")
	u.wantAll(u.refused("sh", "--nodes", "2", "true"), "network", "host")
	u.wantAll(u.refused(gangArgs(4, "true")...), "nodes")
	u.wantAll(u.refused(gangArgs(2, "true", "--npu", fmt.Sprint(fakeChips+1))...), "npu")
	var list skerryv1.ListExecutionsResponse
	if u.into(&list, "exec", "list"); len(list.Executions) > 0 {
		u.t.Errorf("a refused gang was recorded: %v", &list)
	}
}
