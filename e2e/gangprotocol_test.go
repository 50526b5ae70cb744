package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// gangRunner gives the loopback interface, so that these tests need no namespaces of their own.
const gangRunner = `network: {policies: {fabric: {host: true, interface: lo, public: true}}}
npu: {drivers: [fake], fake: 2%s}
`

func newGangCluster(t *testing.T, npu string) *apart {
	a := newApartWith(t, "", fmt.Sprintf(gangRunner, npu), "one", "two", "three")
	for _, name := range []string{"one", "two", "three"} {
		a.awaitFreeChips(name, 2)
	}
	return a
}

func (a *apart) awaitFreeChips(runner string, n uint32) {
	a.t.Helper()
	a.eventually(fmt.Sprintf("%s has %d free chips", runner, n), func() bool {
		devices := a.runnerNamed(runner).GetDevices()
		return len(devices) == 1 && devices[0].Count == 2 && devices[0].Free == n
	})
}

func gangOf(nodes, chips uint32) *skerryv1.RunOptions {
	return &skerryv1.RunOptions{Runner: "one", Nodes: nodes, Npu: chips, Network: "fabric"}
}

func (a *apart) awaitWaiting(c *client, id, text string) {
	a.t.Helper()
	a.eventually("it waits for "+text, func() bool { return strings.Contains(c.get(a.t, id).WaitingFor, text) })
}

func (a *apart) awaitOutput(c *client, id string, lines int) {
	a.t.Helper()
	a.eventually("its ranks write", func() bool { return strings.Count(c.log(a.t, id, ""), "\n") >= lines })
}

func cancelGang(t *testing.T, c *client, id string) *skerryv1.Execution {
	t.Helper()
	if _, err := c.ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: id, Reason: "enough"})); err != nil {
		t.Fatal(err)
	}
	return c.wait(t, id)
}

func sortedLines(text string) string {
	return strings.Join(slices.Sorted(strings.Lines(text)), "")
}

func TestGangIsOneExecution(t *testing.T) {
	t.Parallel()
	a := newGangCluster(t, "")
	k, bob := a.keeper("ada"), a.mover("bob")
	ada := &mover{client: k.client}

	first := ada.wait(t, ada.start(t, "ls -A; echo $SKERRY_NODE_RANK > left-$SKERRY_NODE_RANK; printf 'no end' >&2", gangOf(3, 1)).Id)
	wantState(t, first, "completed", "exited")
	if got, want := sortedLines(first.Stderr.GetText()+"\n"), "[rank 0] no end\n[rank 1] no end\n[rank 2] no end\n"; got != want || first.Stdout.GetText() != "" {
		t.Errorf("output %q and %q", first.Stdout.GetText(), got)
	}
	if len(first.Ranks) != 3 || len(first.Ranks[2].Devices) != 1 || len(first.Ranks[2].GetChanges().GetCreated()) != 1 || len(first.Changes.GetCreated()) != 1 {
		t.Fatalf("ranks %v", first.Ranks)
	}

	env := k.makeEnvironment(t)
	options := gangOf(3, 0)
	options.EnvironmentId, options.IdempotencyKey = env, "once"
	const script = `python -c 'import os, sys; print(sys.prefix, *os.listdir())'; ! touch /opt/env/x 2>/dev/null`
	second := ada.wait(t, ada.start(t, script, options).Id)
	wantState(t, second, "completed", "exited")
	if got, want := sortedLines(second.Stdout.GetText()), "[rank 0] /opt/env left-0\n[rank 1] /opt/env left-0\n[rank 2] /opt/env left-0\n"; got != want {
		t.Errorf("in directories that earlier ranks have used: %q", got)
	}
	if copies := a.entries(first.Ranks[1].Runner + "/ranks"); len(copies) != 1 {
		t.Errorf("directories of two ranks in a row: %v", copies)
	}
	files := &skerryv1.WorkspaceSelector{Branch: first.Ranks[1].Branch}
	if got := ada.cat(t, files, "left-1"); got != "1\n" {
		t.Errorf("rank 1 left %q", got)
	}
	if _, err := bob.files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Workspace: files, Path: "left-1"})); problem.Of(err).GetReason() != problem.NotFound {
		t.Errorf("another agent: %v", err)
	}
	if _, err := ada.files.DeleteFile(t.Context(), connect.NewRequest(&skerryv1.DeleteFileRequest{Workspace: files, Path: "left-1"})); problem.Of(err).GetField() != "workspace.branch" {
		t.Errorf("a write: %v", err)
	}

	a.crash("three")
	if again := ada.start(t, script, options); again.Id != second.Id {
		t.Errorf("the key started %s", again.Id)
	}
	for _, o := range []*skerryv1.RunOptions{gangOf(4, 0), {Nodes: 2, Network: "fabric", RunnerSelector: []string{"zone=b"}}} {
		if reason := ada.refusal(t, o); reason != problem.NoRunner {
			t.Errorf("%v: %s", o, reason)
		}
	}
	waits := ada.start(t, "true", gangOf(3, 0))
	a.awaitWaiting(ada.client, waits.Id, "runners: it needs 3, and 2")
	a.nodes["three"].start()
	wantState(t, ada.wait(t, waits.Id), "completed", "exited")

	own := ada.on(t, "two", "true")
	a.crash("three") // the list does not need it
	if all, there := ada.listed(t, &skerryv1.ListExecutionsRequest{}), ada.listed(t, &skerryv1.ListExecutionsRequest{Runner: "two"}); !slices.Contains(all, first.Id) || !slices.Equal(there, []string{own.Id}) {
		t.Errorf("listed %v, and %v on a runner of ranks", all, there)
	}
	a.nodes["three"].start()
	if alone := ada.wait(t, ada.start(t, "echo $PET_NNODES $MASTER_ADDR", &skerryv1.RunOptions{Nodes: 1}).Id); alone.Stdout.GetText() != "1 127.0.0.1\n" {
		t.Errorf("a gang of one: %v", alone)
	}
	operateJSON[skerryv1.PurgeAgentResponse](a, "agent", "purge", "ada", "--yes", "--undo-period", "0")
	a.awaitDeletions()
	if left := slices.Concat(a.entries("two/ranks"), a.entries("two/environments/.borrowed")); len(left) > 0 {
		t.Errorf("after a purge: %v", left)
	}
}

func TestAFirstGangGetsARunnerWithItsNetwork(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one")
	a.more = map[string]string{"two": fmt.Sprintf(gangRunner, ""), "three": fmt.Sprintf(gangRunner, "")}
	for _, name := range []string{"two", "three"} {
		a.node(name)
		a.up(name)
		a.awaitFreeChips(name, 2)
	}
	ada, _ := a.agent("ada")
	wantState(t, ada.wait(t, ada.start(t, "true", &skerryv1.RunOptions{Nodes: 2, Network: "fabric"}).Id), "completed", "exited")
	for _, tt := range []struct {
		options *skerryv1.RunOptions
		want    string
	}{
		{&skerryv1.RunOptions{Nodes: 3, Network: "fabric"}, `only 2 can serve it (one: it has no host network policy "fabric"`},
		{&skerryv1.RunOptions{Nodes: 4}, "fabric"},
		{&skerryv1.RunOptions{Nodes: 4, Network: "fabric", Npu: 3}, "3 devices"},
	} {
		if _, err := ada.tryShell(t, "true", tt.options); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v: %v", tt.options, err)
		}
	}
}

func TestGangEndsTogether(t *testing.T) {
	t.Parallel()
	a := newGangCluster(t, "")
	ada, _ := a.agent("ada")
	failed := ada.wait(t, ada.start(t, `[ $SKERRY_NODE_RANK != 2 ] || { echo broken >&2; exit 3; }; sleep 600`, gangOf(3, 2)).Id)
	wantState(t, failed, "failed", "exited")
	if v := failed.Verdict; v.GetExitCode() != 3 || v.GetRank() != 2 || failed.Stderr.GetText() != "[rank 2] broken\n" || failed.Ranks[1].State != "cancelled" {
		t.Errorf("after a failure: %v", failed)
	}

	// Rank 0 has finished, and the gang has not.
	running := ada.start(t, `echo up; [ $SKERRY_NODE_RANK = 0 ] || sleep 600`, gangOf(3, 2))
	a.awaitOutput(ada, running.Id, 3)
	a.awaitFreeChips("one", 2)
	devices, err := ada.npu.ListDevices(t.Context(), connect.NewRequest(&skerryv1.ListDevicesRequest{Runner: "two"}))
	if err != nil || devices.Msg.Devices[0].GetLease().GetExecutionId() != running.Id || devices.Msg.Devices[0].Lease.GetRank() == 0 {
		t.Errorf("devices: %v, %v", devices, err)
	}
	if e := ada.get(t, running.Id); e.State != "running" || e.Ranks[0].State != "completed" {
		t.Errorf("while it runs: %v", e)
	}
	cancelled := cancelGang(t, ada, running.Id)
	wantState(t, cancelled, "cancelled", "cancelled")
	if cancelled.Verdict.Rank != nil || cancelled.Ranks[2].State != "cancelled" || !strings.Contains(cancelled.Verdict.Detail, "enough") {
		t.Errorf("after a cancellation: %v", cancelled)
	}
	a.awaitFreeChips("two", 2)

	running = ada.start(t, `echo up; sleep 600`, gangOf(2, 0))
	a.awaitOutput(ada, running.Id, 2)
	all, err := a.admin().ex.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{Everybody: true}))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range all.Msg.Executions {
		if e.GetRankOf().GetGang() == running.Id {
			_, err = a.admin().ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: e.Id}))
		}
	}
	if e := ada.wait(t, running.Id); err != nil || e.State != "cancelled" || e.Verdict.GetRank() != 1 {
		t.Errorf("an admin cancelled rank 1: %v, %v", e, err)
	}
}

func TestI2GangSurvivesRestarts(t *testing.T) {
	t.Parallel()
	a := newGangCluster(t, "")
	ada, _ := a.agent("ada")
	id := ada.start(t, `for ((i = 0; i < 30000; i++)); do echo $i; sleep 0.02; done`, gangOf(3, 1)).Id
	lines := 3
	for _, daemon := range []interface {
		kill()
		start()
	}{a.nodes["two"], a.nodes["one"], a.head} {
		a.awaitOutput(ada, id, lines+30)
		lines = strings.Count(ada.log(t, id, ""), "\n")
		daemon.kill()
		daemon.start()
		a.eventually("it can be read again", func() bool {
			_, err := ada.ex.GetExecution(t.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: id}))
			return err == nil
		})
	}
	e := cancelGang(t, ada, id)
	wantState(t, e, "cancelled", "cancelled")
	next := map[int]int{}
	for line := range strings.Lines(ada.log(t, id, "stdout")) {
		var rank, n int
		if _, err := fmt.Sscanf(line, "[rank %d] %d\n", &rank, &n); err != nil || n != next[rank] {
			t.Fatalf("line %q after %v", line, next)
		}
		next[rank]++
	}
	for _, rank := range e.Ranks {
		if rank.State != "cancelled" || !strings.Contains(rank.Verdict.Detail, "enough") || next[int(rank.Rank)] == 0 {
			t.Errorf("%v wrote %d lines", rank, next[int(rank.Rank)])
		}
	}
}

func TestGangWaitsWithoutHoldingChips(t *testing.T) {
	t.Parallel()
	a := newGangCluster(t, "")
	ada, _ := a.agent("ada")
	bob, _ := a.agent("bob")
	small := bob.start(t, "sleep 600", &skerryv1.RunOptions{Runner: "two", Npu: 1})
	a.awaitFreeChips("two", 1)
	if fits := ada.wait(t, ada.start(t, "true", gangOf(2, 2)).Id); fits.State != "completed" || fits.Ranks[1].Runner != "three" {
		t.Errorf("beside a busy runner: %v", fits)
	}
	waits := ada.start(t, "touch ran", gangOf(3, 2))
	a.awaitWaiting(ada, waits.Id, "devices: it needs 3 runners with 2 free each, and 2 have them")
	wantState(t, bob.wait(t, bob.start(t, "true", &skerryv1.RunOptions{Runner: "one", Npu: 2}).Id), "completed", "exited")
	if e := cancelGang(t, ada, waits.Id); e.State != "cancelled" || e.Times.Started != nil || e.Verdict.Rank != nil {
		t.Errorf("cancelled while it waited: %v", e)
	}
	cancelGang(t, bob, small.Id)
}

func TestGangReservesAndGetsTheLatestFiles(t *testing.T) {
	t.Parallel()
	a := newGangCluster(t, ", reserve_after: 1ms")
	ada, token := a.agent("ada")
	bob, _ := a.agent("bob")
	eve, _ := a.agent("eve")
	small := bob.start(t, "sleep 600", &skerryv1.RunOptions{Runner: "two", Npu: 1})
	a.awaitFreeChips("two", 1)
	ada.wait(t, ada.start(t, "echo old > f", &skerryv1.RunOptions{Runner: "one"}).Id)
	options := gangOf(3, 2)
	options.Concurrent = new(true)
	older := ada.start(t, "cat f", options)
	a.awaitWaiting(ada, older.Id, "on two, which waits for devices")
	a.awaitFreeChips("three", 0)
	later := bob.start(t, "true", &skerryv1.RunOptions{Runner: "two", Npu: 1, Concurrent: new(true)})
	rival := eve.start(t, "true", &skerryv1.RunOptions{Runner: "three", Nodes: 3, Npu: 2, Network: "fabric"})
	a.awaitWaiting(eve, rival.Id, "another gang")
	if e := ada.get(t, older.Id); e.State != "queued" || slices.ContainsFunc(e.Ranks, func(r *skerryv1.Rank) bool { return r.State != "queued" }) {
		t.Errorf("a part has started: %v", e)
	}
	if e := bob.get(t, later.Id); e.State != "queued" {
		t.Errorf("a small command took the reserved chip: %v", e)
	}

	ada.wait(t, ada.start(t, "echo new > f", &skerryv1.RunOptions{Concurrent: new(true)}).Id)
	tooLate := &skerryv1.SetAgentDefaultsRequest{Defaults: &skerryv1.AgentDefaults{Volumes: []string{"missing"}}}
	if _, err := rpc.NewDefaultsServiceClient(a.connection(token)).SetAgentDefaults(t.Context(), connect.NewRequest(tooLate)); err != nil {
		t.Fatal(err)
	}
	a.crash("one")
	a.nodes["one"].start()
	a.up("one")
	cancelGang(t, bob, small.Id)
	if got := sortedLines(ada.wait(t, older.Id).Stdout.GetText()); got != "[rank 0] new\n[rank 1] new\n[rank 2] new\n" {
		t.Errorf("the ranks read %q", got)
	}
	wantState(t, eve.wait(t, rival.Id), "completed", "exited")
	wantState(t, bob.wait(t, later.Id), "completed", "exited")
}

func TestI10GangEndsWhenARankFillsItsDisk(t *testing.T) {
	t.Parallel()
	a := newApart(t, "")
	config := fmt.Sprintf(gangRunner, "") + "store: {min_free: 16MiB}\n"
	a.more = map[string]string{"one": config, "two": config}
	small := filepath.Join(a.dir, "two")
	if err := os.Mkdir(small, 0o711); err != nil {
		t.Fatal(err)
	}
	mountTmpfs(t, small, "150m")
	for _, name := range []string{"one", "two"} {
		a.node(name)
		a.up(name)
	}
	ada, _ := a.agent("ada")
	e := ada.wait(t, ada.start(t, `[ $SKERRY_NODE_RANK = 1 ] || sleep 600; echo fills; cat /dev/urandom > big`, gangOf(2, 0)).Id)
	if e.State == "completed" || e.Verdict.GetRank() != 1 || e.Stdout.GetText() != "[rank 1] fills\n" || !strings.Contains(e.Verdict.Detail, "could not keep its files") {
		t.Fatalf("%v", e)
	}
	a.eventually("the space is free again", func() bool { return ada.wait(t, ada.start(t, "true", gangOf(2, 0)).Id).State == "completed" })
}

func TestNoRankStartsWithoutItsVolume(t *testing.T) {
	t.Parallel()
	a, shared := newApart(t, ""), t.TempDir()
	config := fmt.Sprintf(gangRunner, "") + "volumes: {shared: {path: %s, projects: ['*']}}\n"
	a.more = map[string]string{"one": fmt.Sprintf(config, shared), "two": fmt.Sprintf(config, shared+"/unmounted")}
	for _, name := range []string{"one", "two"} {
		a.node(name)
		a.up(name)
	}
	options := gangOf(2, 0)
	options.Volumes = []string{"shared"}
	e := a.admin().wait(t, a.admin().start(t, "true", options).Id)
	if e.Verdict.GetKind() != "start_failed" || e.Verdict.GetRank() != 1 || !strings.Contains(e.Verdict.Detail, `volume "shared"`) || e.Times.Started != nil {
		t.Errorf("%v", e)
	}
	if out, err := a.operate("exec", "logs", "--follow", e.Id); err != nil || !strings.Contains(out, "failed (start_failed on rank 1)") {
		t.Errorf("a follower sees %q, %v", out, err)
	}
}
