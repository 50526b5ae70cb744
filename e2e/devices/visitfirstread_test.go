package devices

import (
	"context"
	"fmt"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// outcome describes what a program sees of a call: its response, or the fields of its error.
func outcome[Req, Res any](t *testing.T, call func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), req *Req) string {
	res, err := call(t.Context(), connect.NewRequest(req))
	if err != nil {
		return fmt.Sprintf("%T %v: %v, %v", req, req, connect.CodeOf(err), problem.Of(err))
	}
	return fmt.Sprintf("%T %v: %v", req, req, any(res.Msg).(proto.Message))
}

func downloadOutcome(t *testing.T, m *devtest.Mover, req *skerryv1.DownloadFileRequest) string {
	stream, err := m.Files.DownloadFile(t.Context(), connect.NewRequest(req))
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	text := fmt.Sprint(req)
	for stream.Receive() {
		text += fmt.Sprint(": ", stream.Msg())
	}
	return fmt.Sprint(text, ": ", problem.Of(stream.Err()))
}

// readAll makes valid and invalid reads of a workspace, and describes their outcomes.
func readAll(t *testing.T, m *devtest.Mover, ws *skerryv1.WorkspaceSelector) []string {
	all := []string{
		outcome(t, m.Files.ListFiles, &skerryv1.ListFilesRequest{Workspace: ws, Live: new(true)}),
		outcome(t, m.Files.ListFiles, &skerryv1.ListFilesRequest{Workspace: ws, Snapshot: "0123456789"}),
		outcome(t, m.Files.GlobFiles, &skerryv1.GlobFilesRequest{Workspace: ws, Pattern: "["}),
		outcome(t, m.Workspaces.History, &skerryv1.HistoryRequest{Workspace: ws}),
		outcome(t, m.Workspaces.History, &skerryv1.HistoryRequest{Workspace: ws, PageToken: "bad"}),
		outcome(t, m.Workspaces.Diff, &skerryv1.DiffRequest{Workspace: ws}),
	}
	for _, path := range []string{"", "missing", "../up", ".ssh/id_rsa", "/skills"} {
		all = append(all,
			outcome(t, m.Files.ListFiles, &skerryv1.ListFilesRequest{Workspace: ws, Path: path}),
			outcome(t, m.Files.ReadFile, &skerryv1.ReadFileRequest{Workspace: ws, Path: path}),
			outcome(t, m.Files.ReadFile, &skerryv1.ReadFileRequest{Workspace: ws, Path: path, Live: new(true)}),
			outcome(t, m.Files.GlobFiles, &skerryv1.GlobFilesRequest{Workspace: ws, Path: path, Pattern: "*"}),
			outcome(t, m.Files.GrepFiles, &skerryv1.GrepFilesRequest{Workspace: ws, Path: path, Pattern: "a"}),
			outcome(t, m.Files.FileHistory, &skerryv1.FileHistoryRequest{Workspace: ws, Path: path}),
			outcome(t, m.Files.GetFileProvenance, &skerryv1.GetFileProvenanceRequest{Workspace: ws, Path: path}),
			downloadOutcome(t, m, &skerryv1.DownloadFileRequest{Workspace: ws, Path: path, Archive: true}))
	}
	return all
}

func TestAFirstReadDoesNotPlaceTheAgent(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	for name, ws := range map[string]*skerryv1.WorkspaceSelector{"unnamed": nil, "named": {Runner: "r1"}} {
		// A failed write leaves an empty workspace.
		empty := s.Mover("empty-" + name)
		devtest.Refuse(t, empty.Files.DeleteFile, &skerryv1.DeleteFileRequest{Workspace: ws, Path: "missing"}, problem.NotFound, "")
		s.wantWorkspaces(empty, 1)
		want := readAll(t, empty, ws)

		m := s.Mover(name)
		for i, got := range readAll(t, m, ws) {
			if got != want[i] {
				t.Errorf("without a workspace:\n%s\nwith an empty one:\n%s", got, want[i])
			}
		}
		s.wantWorkspaces(m, 0)
		// A persistent home cannot visit, so the command needs a workspace that is placed for it.
		s.wantRun(m, m.Start(t, "echo placed", &skerryv1.RunOptions{Npu: 1, PersistentHome: new(true), Background: true}), "r2", "placed\n")
	}
	devtest.Refuse(t, s.Mover("lost").Files.ListFiles, &skerryv1.ListFilesRequest{Workspace: &skerryv1.WorkspaceSelector{Runner: "r9"}}, problem.NoRunner, "r1, r2")
}
