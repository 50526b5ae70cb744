package workspaces

import (
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// What an agent declares on one runner is read and copied by others of its project
// when that runner is gone with the workspace, and seen by nobody else.
//
//skerry:test quick
func TestArtifactsOutliveTheirRunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "replication: {policy: on_commit}\n", "node1", "node2")
	alice, bob, eve := a.Maker("alice", "lab"), a.Maker("bob", "lab"), a.Maker("eve", "other")
	devtest.WantState(t, alice.On(t, "node1", `mkdir out; printf 'a,b\n1,2\n' > out/table.csv; head -c 5000000 /dev/zero > out/big; echo s > .env; ln -s out/big link`), "completed", "exited")
	declared, err := alice.Art.DeclareArtifacts(t.Context(), connect.NewRequest(&skerryv1.DeclareArtifactsRequest{Paths: []string{"out/table.csv", "out/big", ".env", "link", "."}}))
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"", "", problem.PathSensitive, problem.NotAFile, problem.NotAFile} {
		if got := declared.Msg.Results[i]; got.GetProblem().GetReason() != want {
			t.Errorf("%s: %v, want %q", got.Path, got, want)
		}
	}
	if v := declared.Msg.Results[0].GetArtifact().GetLatest(); v.GetPreview() != "table" || v.GetSize() != 8 {
		t.Errorf("declared %v", v)
	}
	a.Eventually("each version is on two runners", func() bool {
		list, err := bob.Art.ListArtifacts(t.Context(), connect.NewRequest(&skerryv1.ListArtifactsRequest{}))
		if err != nil || len(list.Msg.Artifacts) != 2 {
			t.Fatalf("bob lists %v %v", list, err)
		}
		return len(list.Msg.Artifacts[0].Latest.Runners) == 2 && len(list.Msg.Artifacts[1].Latest.Runners) == 2
	})
	a.Nodes["node1"].Kill()
	a.Eventually("read from the other runner", func() bool {
		text, err := bob.Read(t, "table.csv")
		return err == nil && text == "a,b\n1,2\n"
	})
	devtest.WantState(t, bob.On(t, "node2", "true"), "completed", "exited")
	for _, name := range []string{"table.csv", "big"} {
		if _, err := bob.Art.CopyArtifact(t.Context(), connect.NewRequest(&skerryv1.CopyArtifactRequest{Artifact: &skerryv1.ArtifactSelector{Name: name}, Path: "in/" + name})); err != nil {
			t.Fatalf("copy %s: %v", name, err)
		}
	}
	if got := bob.On(t, "node2", "cat in/table.csv; stat -c %s in/big").Stdout.GetText(); got != "a,b\n1,2\n5000000\n" {
		t.Errorf("bob has %q", got)
	}
	knowsOrigin(t, bob)
	if _, err := eve.Read(t, "table.csv"); problem.Of(err).GetReason() != problem.NotFound {
		t.Errorf("eve reads by name: %v", err)
	}
	byID := &skerryv1.ArtifactSelector{Id: declared.Msg.Results[0].Artifact.Id}
	if err := devtest.CallErr(eve.Art.GetArtifact, &skerryv1.GetArtifactRequest{Artifact: byID}); problem.Of(err).GetReason() != problem.NotFound {
		t.Errorf("eve looks by id: %v", err)
	}
}

// knowsOrigin: the history of a copy names the version that it came from, and a
// conflict with another file says what settles it.
func knowsOrigin(t *testing.T, m *devtest.Maker) {
	t.Helper()
	p, err := m.Files.GetFileProvenance(t.Context(), connect.NewRequest(&skerryv1.GetFileProvenanceRequest{Path: "in/table.csv"}))
	if err != nil {
		t.Fatal(err)
	}
	first := p.Msg.Revisions[0]
	if p.Msg.Source != "artifact" || first.GetArtifact().GetName() != "table.csv" || len(first.GetArtifactVersions()) != 1 || first.GetArtifactVersions()[0].GetVersion() != 1 {
		t.Errorf("provenance %v", p.Msg)
	}
	m.Write(t, "in/other", "mine")
	copyTo := func(path, ifExists string) error {
		return devtest.CallErr(m.Art.CopyArtifact, &skerryv1.CopyArtifactRequest{Artifact: &skerryv1.ArtifactSelector{Name: "table.csv"}, Path: path, IfExists: ifExists})
	}
	if err := copyTo("in/other", ""); problem.Of(err).GetReason() != problem.FileConflict || !strings.Contains(err.Error(), "ifExists") {
		t.Errorf("over another file: %v", err)
	}
	if err := copyTo("in/other", "overwrite"); err != nil || m.Client.Read(t, "in/other") != "a,b\n1,2\n" {
		t.Errorf("overwrite: %v", err)
	}
	if err := copyTo("in/table.csv", ""); err != nil {
		t.Errorf("the same content again: %v", err)
	}
	if err := copyTo(".ssh/x", ""); problem.Of(err).GetReason() != problem.PathSensitive {
		t.Errorf("a sensitive path: %v", err)
	}
}
