package devices

import (
	"os"
	"path/filepath"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func (s site) wantWorkspaces(m *devtest.Mover, count int) {
	s.t.Helper()
	if all := devtest.Succeed(s.t, m.Workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{}).Workspaces; len(all) != count {
		s.t.Fatalf("want %d workspaces, got %v", count, all)
	}
}

func TestAReadCreatesNoWorkspace(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann, token := s.agentWithToken("ann", "r1")
	storage, artifacts := rpc.NewStorageServiceClient(s.Connection(token)), rpc.NewArtifactServiceClient(s.Connection(token))
	r2 := &skerryv1.WorkspaceSelector{Runner: "r2"}
	read := func() {
		t.Helper()
		if files := devtest.Succeed(t, ann.Files.ListFiles, &skerryv1.ListFilesRequest{Workspace: r2}).Files; len(files) > 0 {
			t.Errorf("r2 lists %v", files)
		}
		devtest.Succeed(t, ann.Files.GlobFiles, &skerryv1.GlobFilesRequest{Workspace: r2, Pattern: "*"})
		devtest.Succeed(t, ann.Files.GrepFiles, &skerryv1.GrepFilesRequest{Workspace: r2, Pattern: "ann"})
		devtest.Succeed(t, ann.Workspaces.History, &skerryv1.HistoryRequest{Workspace: r2})
		const remedy = "omit the runner"
		devtest.Refuse(t, ann.Files.ListFiles, &skerryv1.ListFilesRequest{Workspace: r2, Path: "results"}, problem.NotFound, remedy)
		devtest.Refuse(t, ann.Files.ReadFile, &skerryv1.ReadFileRequest{Workspace: r2, Path: "mine"}, problem.NotFound, remedy)
		devtest.Refuse(t, ann.Files.FileHistory, &skerryv1.FileHistoryRequest{Workspace: r2, Path: "mine"}, problem.NotFound, remedy)
		devtest.Refuse(t, ann.Files.GetFileProvenance, &skerryv1.GetFileProvenanceRequest{Workspace: r2, Path: "mine"}, problem.NotFound, remedy)
		devtest.Refuse(t, ann.Workspaces.Diff, &skerryv1.DiffRequest{Workspace: r2}, problem.NotFound, remedy)
		devtest.Refuse(t, ann.Workspaces.RepairWorkspace, &skerryv1.RepairWorkspaceRequest{Workspace: r2}, problem.NotFound, remedy)
		devtest.Refuse(t, storage.GetStorage, &skerryv1.GetStorageRequest{Workspace: r2}, problem.NotFound, remedy)
		devtest.Refuse(t, artifacts.DeclareArtifacts, &skerryv1.DeclareArtifactsRequest{Workspace: r2, Paths: []string{"mine"}}, problem.NotFound, remedy)
		download, err := ann.Files.DownloadFile(t.Context(), connect.NewRequest(&skerryv1.DownloadFileRequest{Workspace: r2, Path: "mine"}))
		if err != nil || download.Receive() || problem.Of(download.Err()).GetReason() != problem.NotFound {
			t.Errorf("the download: %v", err)
		}
		s.wantWorkspaces(ann, 1)
	}
	read()
	visit := s.stay(ann)
	read()
	s.Cancel(ann.Client, visit.Id)

	// A sync reads first. Its record has the id of the new workspace, so the way back replaces the unchanged file.
	local := t.TempDir()
	file := devtest.WriteFile(t, filepath.Join(local, "data"), "local\n")
	s.CommandAs(token, "file", "sync", "--runner", "r2", "--dry-run", local, ":.")
	s.wantWorkspaces(ann, 1)
	s.CommandAs(token, "file", "sync", "--runner", "r2", local, ":.")
	s.wantRun(ann, ann.On(t, "r2", "cat data; echo changed > data"), "r2", "local\n")
	s.CommandAs(token, "file", "sync", "--runner", "r2", ":.", local)
	if got, err := os.ReadFile(file); string(got) != "changed\n" {
		t.Errorf("after the sync back: %q, %v", got, err)
	}
}

func TestAnUnusedWorkspaceGivesWayToAVisit(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	r2 := &skerryv1.WorkspaceSelector{Runner: "r2"}
	ann := s.agentOn("ann", "r1")
	devtest.Refuse(t, ann.Files.DeleteFile, &skerryv1.DeleteFileRequest{Workspace: r2, Path: "mine"}, problem.NotFound, "")
	s.wantWorkspaces(ann, 2)
	s.wantRun(ann, ann.Start(t, "cat mine", onChips(1)), "r2", "ann\n")
	s.wantWorkspaces(ann, 1)

	// A workspace without files is in use if it has the record of a command.
	bob, release := s.agentOn("bob", "r1"), s.hold("r2", 1)
	cancelled := bob.Start(t, "true", &skerryv1.RunOptions{Runner: "r2", Npu: 1, Background: true})
	s.Cancel(bob.Client, cancelled.Id)
	release()
	s.awaitReason(bob, bob.Start(t, "true", onChips(1)).Id, "another workspace")
	s.awaitState(bob, cancelled.Id, skerryv1.StateCancelled)
	s.wantWorkspaces(bob, 2)
}
