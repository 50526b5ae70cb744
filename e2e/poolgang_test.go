package e2e

import (
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestPoolRunsAGangInOneJob(t *testing.T) {
	t.Parallel()
	const config = "network: {policies: {fabric: {host: true, public: true, interface: lo}}}\n"
	spec := cpuPool()
	spec.MaxNodes = 2
	s := newPoolSite(t, spec)
	ada := s.mover("ada")
	for options, want := range map[*skerryv1.RunOptions]string{{Nodes: 3, Network: "fabric"}: "raise the pool's max_nodes", {Nodes: 2}: "host's network"} {
		if _, err := ada.ex.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: options})); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want an error with %q", options, err, want)
		}
	}

	// The idle pilot leaves no room for a job of two nodes.
	single := s.pilot("cpu", config)
	ada.sh(t, "echo shared >f")
	gang := ada.start(t, `cat f; [ $SKERRY_NODE_RANK = 0 ] || sleep 600`, &skerryv1.RunOptions{Background: true, Nodes: 2, Network: "fabric"})
	s.awaitEnd(single, skerryv1.PilotReplaced)
	s.eventually("the demand", func() bool { return slices.Equal(s.pool("cpu").GetGangDemand(), []uint32{2}) })
	create := func(nodes uint32) (*connect.Response[skerryv1.CreatePilotResponse], error) {
		return s.pools.CreatePilot(t.Context(), connect.NewRequest(&skerryv1.CreatePilotRequest{Pool: "cpu", Nodes: nodes}))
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
	s.update(&skerryv1.UpdatePoolRequest{Spec: spec, Jobs: map[string]*skerryv1.PilotJob{first: job, second: job}})
	s.eventually("the reason", func() bool {
		return ada.get(t, gang.Id).WaitingFor == "a job of 2 nodes in pool cpu: job 7 is PENDING (Priority)"
	})

	// Half a group is neither used nor replaced.
	s.join(second, created.Msg.Others[0].JoinToken, config)
	s.up(second)
	s.join(first, created.Msg.JoinToken, config)
	s.eventually("both ranks' output", func() bool { return strings.Count(ada.get(t, gang.Id).Stdout.GetText(), "shared") == 2 })
	if pool := s.pool("cpu"); len(pool.GangDemand) > 0 || pool.Pilots[0].IdleSince != nil || pool.Pilots[1].IdleSince != nil {
		t.Errorf("while the gang runs, the pool is %v", pool)
	}

	// Rank 1 keeps its pilot, which has no workspace, until the gang ends.
	s.endPilot(first, "CANCELLED", false)
	later := s.mover("bob").start(t, "true", background())
	s.awaitDemand("cpu", 1, 1)
	if e := ada.get(t, gang.Id); e.State != skerryv1.StateRunning || e.Ranks[0].Runner != first || e.Ranks[1].Runner != second || later.State != skerryv1.StateQueued {
		t.Fatalf("the gang is %v, and a later command %s", e, later.State)
	}
	if _, err := ada.ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: gang.Id})); err != nil {
		t.Fatal(err)
	}
	s.awaitEnd(first, "CANCELLED")
	s.awaitEnd(second, "CANCELLED")
	if e := ada.wait(t, gang.Id); e.Verdict.GetKind() != skerryv1.VerdictCancelled || e.Ranks[1].Verdict.GetKind() != skerryv1.VerdictCancelled {
		t.Errorf("the gang is %v", e)
	}
	if ids := ada.listed(t, &skerryv1.ListExecutionsRequest{}); len(ids) != 2 {
		t.Errorf("the storage runner lists %v", ids)
	}
}
