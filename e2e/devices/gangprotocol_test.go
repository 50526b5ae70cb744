package devices

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// gangRunner gives the loopback interface, so that these tests need no namespaces of their own.
const gangRunner = `network: {policies: {fabric: {host: true, interface: lo, public: true}}}
npu: {drivers: [fake], fake: 2%s}
`

func newGangCluster(t *testing.T, npu string) *devtest.Apart {
	a := devtest.NewApartWith(t, "", fmt.Sprintf(gangRunner, npu), "one", "two", "three")
	for _, name := range []string{"one", "two", "three"} {
		awaitFreeChips(a, name, 2)
	}
	return a
}

func awaitFreeChips(a *devtest.Apart, runner string, n uint32) {
	a.T.Helper()
	a.Eventually(fmt.Sprintf("%s has %d free chips", runner, n), func() bool {
		devices := a.RunnerNamed(runner).GetDevices()
		return len(devices) == 1 && devices[0].Count == 2 && devices[0].Free == n
	})
}

func gangOf(nodes, chips uint32) *skerryv1.RunOptions {
	return &skerryv1.RunOptions{Runner: "one", Nodes: nodes, Npu: chips, Network: "fabric"}
}

func awaitWaiting(a *devtest.Apart, c *devtest.Client, id, text string) {
	a.T.Helper()
	a.Eventually("it waits for "+text, func() bool { return strings.Contains(c.Get(a.T, id).WaitingFor, text) })
}

func awaitOutput(a *devtest.Apart, c *devtest.Client, id string, lines int) {
	a.T.Helper()
	a.Eventually("its ranks write", func() bool { return strings.Count(c.Log(a.T, id, ""), "\n") >= lines })
}

func cancelGang(t *testing.T, c *devtest.Client, id string) *skerryv1.Execution {
	t.Helper()
	if _, err := c.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: id, Reason: "enough"})); err != nil {
		t.Fatal(err)
	}
	return c.Wait(t, id)
}

func sortedLines(text string) string {
	return strings.Join(slices.Sorted(strings.Lines(text)), "")
}

//skerry:test quick
func TestGangIsOneExecution(t *testing.T) {
	t.Parallel()
	a := newGangCluster(t, "")
	k, bob := a.Keeper("ada"), a.Mover("bob")
	ada := &devtest.Mover{Client: k.Client}

	first := ada.Wait(t, ada.Start(t, "ls -A; echo $SKERRY_NODE_RANK > left-$SKERRY_NODE_RANK; printf 'no end' >&2", gangOf(3, 1)).Id)
	devtest.WantState(t, first, "completed", "exited")
	if got, want := sortedLines(first.Stderr.GetText()+"\n"), "[rank 0] no end\n[rank 1] no end\n[rank 2] no end\n"; got != want || first.Stdout.GetText() != "" {
		t.Errorf("output %q and %q", first.Stdout.GetText(), got)
	}
	if len(first.Ranks) != 3 || len(first.Ranks[2].Devices) != 1 || len(first.Ranks[2].GetChanges().GetCreated()) != 1 || len(first.Changes.GetCreated()) != 1 {
		t.Fatalf("ranks %v", first.Ranks)
	}

	env := k.MakeEnvironment(t)
	options := gangOf(3, 0)
	options.EnvironmentId, options.IdempotencyKey = env, "once"
	const script = `python -c 'import os, sys; print(sys.prefix, *os.listdir())'; ! touch /opt/env/x 2>/dev/null`
	second := ada.Wait(t, ada.Start(t, script, options).Id)
	devtest.WantState(t, second, "completed", "exited")
	if got, want := sortedLines(second.Stdout.GetText()), "[rank 0] /opt/env left-0\n[rank 1] /opt/env left-0\n[rank 2] /opt/env left-0\n"; got != want {
		t.Errorf("in directories that earlier ranks have used: %q", got)
	}
	if copies := a.Entries(first.Ranks[1].Runner + "/ranks"); len(copies) != 1 {
		t.Errorf("directories of two ranks in a row: %v", copies)
	}
	files := &skerryv1.WorkspaceSelector{Branch: first.Ranks[1].Branch}
	if got := ada.Cat(t, files, "left-1"); got != "1\n" {
		t.Errorf("rank 1 left %q", got)
	}
	if _, err := bob.Files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Workspace: files, Path: "left-1"})); problem.Of(err).GetReason() != problem.NotFound {
		t.Errorf("another agent: %v", err)
	}
	if _, err := ada.Files.DeleteFile(t.Context(), connect.NewRequest(&skerryv1.DeleteFileRequest{Workspace: files, Path: "left-1"})); problem.Of(err).GetField() != "workspace.branch" {
		t.Errorf("a write: %v", err)
	}

	a.Crash("three")
	if again := ada.Start(t, script, options); again.Id != second.Id {
		t.Errorf("the key started %s", again.Id)
	}
	for _, o := range []*skerryv1.RunOptions{gangOf(4, 0), {Nodes: 2, Network: "fabric", RunnerSelector: []string{"zone=b"}}} {
		if reason := ada.Refusal(t, o); reason != problem.NoRunner {
			t.Errorf("%v: %s", o, reason)
		}
	}
	waits := ada.Start(t, "true", gangOf(3, 0))
	awaitWaiting(a, ada.Client, waits.Id, "runners: it needs 3, and 2")
	a.Nodes["three"].Start()
	devtest.WantState(t, ada.Wait(t, waits.Id), "completed", "exited")

	own := ada.On(t, "two", "true")
	a.Crash("three") // the list does not need it
	if all, there := ada.Listed(t, &skerryv1.ListExecutionsRequest{}), ada.Listed(t, &skerryv1.ListExecutionsRequest{Runner: "two"}); !slices.Contains(all, first.Id) || !slices.Equal(there, []string{own.Id}) {
		t.Errorf("listed %v, and %v on a runner of ranks", all, there)
	}
	a.Nodes["three"].Start()
	if alone := ada.Wait(t, ada.Start(t, "echo $PET_NNODES $MASTER_ADDR", &skerryv1.RunOptions{Nodes: 1}).Id); alone.Stdout.GetText() != "1 127.0.0.1\n" {
		t.Errorf("a gang of one: %v", alone)
	}
	devtest.OperateJSON[skerryv1.PurgeAgentResponse](a, "agent", "purge", "ada", "--yes", "--undo-period", "0")
	a.AwaitDeletions()
	if left := slices.Concat(a.Entries("two/ranks"), a.Entries("two/environments/.borrowed")); len(left) > 0 {
		t.Errorf("after a purge: %v", left)
	}
}

func TestAFirstGangGetsARunnerWithItsNetwork(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	a.More = map[string]string{"two": fmt.Sprintf(gangRunner, ""), "three": fmt.Sprintf(gangRunner, "")}
	for _, name := range []string{"two", "three"} {
		a.Node(name)
		a.Up(name)
		awaitFreeChips(a, name, 2)
	}
	ada, _ := a.Agent("ada")
	devtest.WantState(t, ada.Wait(t, ada.Start(t, "true", &skerryv1.RunOptions{Nodes: 2, Network: "fabric"}).Id), "completed", "exited")
	for _, tt := range []struct {
		options *skerryv1.RunOptions
		want    string
	}{
		{&skerryv1.RunOptions{Nodes: 3, Network: "fabric"}, `only 2 can serve it (one: it has no host network policy "fabric"`},
		{&skerryv1.RunOptions{Nodes: 4}, "fabric"},
		{&skerryv1.RunOptions{Nodes: 4, Network: "fabric", Npu: 3}, "3 devices"},
	} {
		for _, key := range []string{"", "key"} {
			tt.options.IdempotencyKey = key
			if _, err := ada.TryShell(t, "true", tt.options); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%v: %v", tt.options, err)
			}
		}
	}
}

func TestGangEndsTogether(t *testing.T) {
	t.Parallel()
	a := newGangCluster(t, "")
	ada, _ := a.Agent("ada")
	failed := ada.Wait(t, ada.Start(t, `[ $SKERRY_NODE_RANK != 2 ] || { echo broken >&2; exit 3; }; sleep 600`, gangOf(3, 2)).Id)
	devtest.WantState(t, failed, "failed", "exited")
	if v := failed.Verdict; v.GetExitCode() != 3 || v.GetRank() != 2 || failed.Stderr.GetText() != "[rank 2] broken\n" || failed.Ranks[1].State != "cancelled" {
		t.Errorf("after a failure: %v", failed)
	}

	// Rank 0 has finished, and the gang has not.
	running := ada.Start(t, `echo up; [ $SKERRY_NODE_RANK = 0 ] || sleep 600`, gangOf(3, 2))
	awaitOutput(a, ada, running.Id, 3)
	awaitFreeChips(a, "one", 2)
	devices, err := ada.NPU.ListDevices(t.Context(), connect.NewRequest(&skerryv1.ListDevicesRequest{Runner: "two"}))
	if err != nil || devices.Msg.Devices[0].GetLease().GetExecutionId() != running.Id || devices.Msg.Devices[0].Lease.GetRank() == 0 {
		t.Errorf("devices: %v, %v", devices, err)
	}
	if e := ada.Get(t, running.Id); e.State != "running" || e.Ranks[0].State != "completed" {
		t.Errorf("while it runs: %v", e)
	}
	cancelled := cancelGang(t, ada, running.Id)
	devtest.WantState(t, cancelled, "cancelled", "cancelled")
	if cancelled.Verdict.Rank != nil || cancelled.Ranks[2].State != "cancelled" || !strings.Contains(cancelled.Verdict.Detail, "enough") {
		t.Errorf("after a cancellation: %v", cancelled)
	}
	awaitFreeChips(a, "two", 2)

	running = ada.Start(t, `echo up; sleep 600`, gangOf(2, 0))
	awaitOutput(a, ada, running.Id, 2)
	all, err := a.Admin().Executions.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{Everybody: true}))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range all.Msg.Executions {
		if e.GetRankOf().GetGang() == running.Id {
			_, err = a.Admin().Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: e.Id}))
		}
	}
	if e := ada.Wait(t, running.Id); err != nil || e.State != "cancelled" || e.Verdict.GetRank() != 1 {
		t.Errorf("an admin cancelled rank 1: %v, %v", e, err)
	}
}

func TestI2GangSurvivesRestarts(t *testing.T) {
	t.Parallel()
	a := newGangCluster(t, "")
	ada, _ := a.Agent("ada")
	id := ada.Start(t, `for ((i = 0; i < 30000; i++)); do echo $i; sleep 0.02; done`, gangOf(3, 1)).Id
	lines := 3
	for _, daemon := range []*devtest.Process{a.Nodes["two"], a.Nodes["one"], a.Head} {
		awaitOutput(a, ada, id, lines+30)
		lines = strings.Count(ada.Log(t, id, ""), "\n")
		daemon.Kill()
		daemon.Start()
		a.Eventually("it can be read again", func() bool {
			_, err := ada.Executions.GetExecution(t.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: id}))
			return err == nil
		})
	}
	e := cancelGang(t, ada, id)
	devtest.WantState(t, e, "cancelled", "cancelled")
	next := map[int]int{}
	for line := range strings.Lines(ada.Log(t, id, "stdout")) {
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
	ada, _ := a.Agent("ada")
	bob, _ := a.Agent("bob")
	small := bob.Start(t, "sleep 600", &skerryv1.RunOptions{Runner: "two", Npu: 1})
	awaitFreeChips(a, "two", 1)
	if fits := ada.Wait(t, ada.Start(t, "true", gangOf(2, 2)).Id); fits.State != "completed" || fits.Ranks[1].Runner != "three" {
		t.Errorf("beside a busy runner: %v", fits)
	}
	waits := ada.Start(t, "touch ran", gangOf(3, 2))
	awaitWaiting(a, ada, waits.Id, "devices: it needs 3 runners with 2 free each, and 2 have them")
	devtest.WantState(t, bob.Wait(t, bob.Start(t, "true", &skerryv1.RunOptions{Runner: "one", Npu: 2}).Id), "completed", "exited")
	if e := cancelGang(t, ada, waits.Id); e.State != "cancelled" || e.Times.Started != nil || e.Verdict.Rank != nil {
		t.Errorf("cancelled while it waited: %v", e)
	}
	cancelGang(t, bob, small.Id)
}

// takeReservedChip starts an instance that goes straight to the runner, without a turn at the leader.
// The ranks of the gang that reserved the chip then join the runners' own queues.
func takeReservedChip(t *testing.T, a *devtest.Apart, runner string) (halt func()) {
	t.Helper()
	machines := a.MachinesOf(t, "cy")
	start := &skerryv1.StartInstanceRequest{Runner: runner, Spec: &skerryv1.InstanceSpec{Npu: 1, TimeoutS: 7200}, WaitMs: devtest.Millis(0)}
	instance := machines.Adopt(devtest.Succeed(t, machines.API().StartInstance, start).Instance.Id)
	return func() { instance.Halt() }
}

//skerry:test exempt=restarted: it arranges the order of a reservation by the leader and a start that bypasses the leader
func TestGangReservesAndGetsTheLatestFiles(t *testing.T) {
	t.Parallel()
	a := newGangCluster(t, ", reserve_after: 1ms")
	ada, token := a.Agent("ada")
	bob, _ := a.Agent("bob")
	eve, _ := a.Agent("eve")
	small := bob.Start(t, "sleep 600", &skerryv1.RunOptions{Runner: "two", Npu: 1})
	awaitFreeChips(a, "two", 1)
	ada.Wait(t, ada.Start(t, "echo old > f", &skerryv1.RunOptions{Runner: "one"}).Id)
	options := gangOf(3, 2)
	options.Concurrent = new(true)
	older := ada.Start(t, "cat f", options)
	awaitWaiting(a, ada, older.Id, "are kept for it")
	awaitFreeChips(a, "three", 2)

	halt := takeReservedChip(t, a, "two")
	awaitWaiting(a, ada, older.Id, "on two, which waits for devices")
	awaitFreeChips(a, "three", 0)
	halt()
	awaitFreeChips(a, "two", 1)
	later := bob.Start(t, "true", &skerryv1.RunOptions{Runner: "two", Npu: 1, Concurrent: new(true)})
	rival := eve.Start(t, "true", &skerryv1.RunOptions{Runner: "three", Nodes: 3, Npu: 2, Network: "fabric"})
	awaitWaiting(a, eve, rival.Id, "devices: it needs 3 runners")
	if e := ada.Get(t, older.Id); e.State != "queued" || slices.ContainsFunc(e.Ranks, func(r *skerryv1.Rank) bool { return r.State != "queued" }) {
		t.Errorf("a part has started: %v", e)
	}
	if e := bob.Get(t, later.Id); e.State != "queued" {
		t.Errorf("a small command took the reserved chip: %v", e)
	}

	ada.Wait(t, ada.Start(t, "echo new > f", &skerryv1.RunOptions{Concurrent: new(true)}).Id)
	tooLate := &skerryv1.SetAgentDefaultsRequest{Defaults: &skerryv1.AgentDefaults{Volumes: []string{"missing"}}}
	if _, err := rpc.NewDefaultsServiceClient(a.Connection(token)).SetAgentDefaults(t.Context(), connect.NewRequest(tooLate)); err != nil {
		t.Fatal(err)
	}
	a.Crash("one")
	a.Nodes["one"].Start()
	a.Up("one")
	cancelGang(t, bob, small.Id)
	if got := sortedLines(ada.Wait(t, older.Id).Stdout.GetText()); got != "[rank 0] new\n[rank 1] new\n[rank 2] new\n" {
		t.Errorf("the ranks read %q", got)
	}
	devtest.WantState(t, eve.Wait(t, rival.Id), "completed", "exited")
	devtest.WantState(t, bob.Wait(t, later.Id), "completed", "exited")
}

func TestNoRankStartsWithoutItsVolume(t *testing.T) {
	t.Parallel()
	a, shared := devtest.NewApart(t, ""), t.TempDir()
	config := fmt.Sprintf(gangRunner, "") + "volumes: {shared: {path: %s, projects: ['*']}}\n"
	a.More = map[string]string{"one": fmt.Sprintf(config, shared), "two": fmt.Sprintf(config, shared+"/unmounted")}
	for _, name := range []string{"one", "two"} {
		a.Node(name)
		a.Up(name)
	}
	options := gangOf(2, 0)
	options.Volumes = []string{"shared"}
	e := a.Admin().Wait(t, a.Admin().Start(t, "true", options).Id)
	if e.Verdict.GetKind() != "start_failed" || e.Verdict.GetRank() != 1 || !strings.Contains(e.Verdict.Detail, `volume "shared"`) || e.Times.Started != nil {
		t.Errorf("%v", e)
	}
	if out, err := a.Operate("exec", "logs", "--follow", e.Id); err != nil || !strings.Contains(out, "failed (start_failed on rank 1)") {
		t.Errorf("a follower sees %q, %v", out, err)
	}
}
