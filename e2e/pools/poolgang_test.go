package pools

import (
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestPoolRunsAGangInOneJob(t *testing.T) {
	t.Parallel()
	const config = "network: {policies: {fabric: {host: true, public: true, interface: lo}}}\n"
	spec := devtest.CPUPool()
	spec.MaxNodes = 2
	s := devtest.NewPoolSite(t, spec)
	ada := s.Mover("ada")
	for options, want := range map[*skerryv1.RunOptions]string{{Nodes: 3, Network: "fabric"}: "raise the pool's max_nodes", {Nodes: 2}: "host's network"} {
		if _, err := ada.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: options})); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want an error with %q", options, err, want)
		}
	}

	// The idle pilot leaves no room for a job of two nodes.
	single := s.Pilot("cpu", config)
	ada.Sh(t, "echo shared >f")
	gang := ada.Start(t, `cat f; [ $SKERRY_NODE_RANK = 0 ] || sleep 600`, &skerryv1.RunOptions{Background: true, Nodes: 2, Network: "fabric"})
	s.AwaitEnd(single, skerryv1.PilotReplaced)
	s.Eventually("the demand", func() bool { return slices.Equal(s.Pool("cpu").GetGangDemand(), []uint32{2}) })
	create := func(nodes uint32) (*connect.Response[skerryv1.CreatePilotResponse], error) {
		return s.Pools.CreatePilot(t.Context(), connect.NewRequest(&skerryv1.CreatePilotRequest{Pool: "cpu", Nodes: nodes}))
	}
	if _, err := create(3); problem.Of(err).GetReason() != problem.LimitExceeded {
		t.Errorf("a job of three nodes: %v", err)
	}
	created, err := create(2)
	if err != nil {
		t.Fatal(err)
	}
	first, second := created.Msg.Pilot.Name, created.Msg.Others[0].Pilot.Name
	job := &skerryv1.PilotJob{Id: "7", State: "PENDING", Reason: "Priority"}
	s.Update(&skerryv1.UpdatePoolRequest{Spec: spec, Jobs: map[string]*skerryv1.PilotJob{first: job, second: job}})
	s.Eventually("the reason", func() bool {
		return ada.Get(t, gang.Id).WaitingFor == "a job of 2 nodes in pool cpu: job 7 is PENDING (Priority)"
	})

	// Half a group is neither used nor replaced.
	s.Join(second, created.Msg.Others[0].JoinToken, config)
	s.Up(second)
	s.Join(first, created.Msg.JoinToken, config)
	s.Eventually("both ranks' output", func() bool { return strings.Count(ada.Get(t, gang.Id).Stdout.GetText(), "shared") == 2 })
	if pool := s.Pool("cpu"); len(pool.GangDemand) > 0 || pool.Pilots[0].IdleSince != nil || pool.Pilots[1].IdleSince != nil {
		t.Errorf("while the gang runs, the pool is %v", pool)
	}

	// Rank 1 keeps its pilot, which has no workspace, until the gang ends.
	s.EndPilot(first, "CANCELLED", false)
	later := s.Mover("bob").Start(t, "true", devtest.Background())
	s.AwaitDemand("cpu", 1, 1)
	if e := ada.Get(t, gang.Id); e.State != skerryv1.StateRunning || e.Ranks[0].Runner != first || e.Ranks[1].Runner != second || later.State != skerryv1.StateQueued {
		t.Fatalf("the gang is %v, and a later command %s", e, later.State)
	}
	if _, err := ada.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: gang.Id})); err != nil {
		t.Fatal(err)
	}
	s.AwaitEnd(first, "CANCELLED")
	s.AwaitEnd(second, "CANCELLED")
	if e := ada.Wait(t, gang.Id); e.Verdict.GetKind() != skerryv1.VerdictCancelled || e.Ranks[1].Verdict.GetKind() != skerryv1.VerdictCancelled {
		t.Errorf("the gang is %v", e)
	}
	if ids := ada.Listed(t, &skerryv1.ListExecutionsRequest{}); len(ids) != 2 {
		t.Errorf("the storage runner lists %v", ids)
	}
}
