package devices

import (
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// sources reads a history in pages of one revision.
func sources(t *testing.T, m *devtest.Mover) (kinds []string) {
	t.Helper()
	req := &skerryv1.HistoryRequest{Limit: 1}
	for {
		page := devtest.Succeed(t, m.Workspaces.History, req)
		for _, r := range page.Revisions {
			kinds = append(kinds, r.SourceKind)
		}
		if page.NextPageToken == "" {
			return kinds
		}
		req.PageToken = page.NextPageToken
	}
}

func TestAVisitAddsNothingToTheHistory(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann, token := s.Agent("ann")
	m := &devtest.Mover{Client: ann}
	m.On(t, "r1", "echo 1 > first")
	m.Write(t, "second", "2")
	s.wantRun(m, m.Start(t, "echo 3 > third", onChips(1)), "r2", "")
	s.awaitHome(m)

	if got := sources(t, m); !slices.Equal(got, []string{"execution", "write", "execution"}) {
		t.Errorf("the history has %v", got)
	}
	if diff := devtest.Succeed(t, m.Workspaces.Diff, &skerryv1.DiffRequest{}); !slices.Equal(diff.Changes.GetCreated(), []string{"third"}) {
		t.Errorf("the latest change is %v", diff.Changes)
	}
	pruned := devtest.Succeed(t, rpc.NewStorageServiceClient(s.Connection(token)).PruneStorage, &skerryv1.PruneStorageRequest{KeepSnapshots: new(uint32(2))})
	if got := sources(t, m); pruned.RemovedSnapshots != 1 || !slices.Equal(got, []string{"execution", "write"}) {
		t.Errorf("%d snapshots were removed, and %v are left", pruned.RemovedSnapshots, got)
	}
}

func TestACommandThatWaitsForAVisitShowsItsOptions(t *testing.T) {
	s := newSite(t, "", chips(1, "")+"default_timeout: 2h\n", chips(1, ""))
	ann := s.agentOn("ann", "r1")
	s.hold("r1", 1)
	s.hold("r2", 1)
	c := ann.Start(t, "true", &skerryv1.RunOptions{Npu: 1, Grace: "1m", CheckpointEvery: "2m", Memory: "64MiB"}).Command
	if c.TimeoutS != 7200 || c.GraceS != 60 || c.CheckpointEveryS != 120 || c.MemoryBytes != 64<<20 || c.Network != skerryv1.NetworkNone {
		t.Errorf("the record has %v", c)
	}
}

func TestAWriteDuringAVisitNamesTheCommandThatRuns(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	running := ann.Start(t, "sleep 600", onChips(1))
	s.awaitState(ann, running.Id, skerryv1.StateRunning)
	ann.Start(t, "true", nil)
	_, err := ann.Files.WriteFile(t.Context(), connect.NewRequest(&skerryv1.WriteFileRequest{Path: "late"}))
	if err == nil || !strings.Contains(err.Error(), running.Id+" holds the workspace") {
		t.Errorf("a write behind %s: %v", running.Id, err)
	}
}
