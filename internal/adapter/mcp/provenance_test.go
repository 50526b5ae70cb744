package mcp

import (
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestGetFileProvenance(t *testing.T) {
	revision := func(change, kind, source string) *skerryv1.FileRevision {
		return &skerryv1.FileRevision{Change: change, Revision: &skerryv1.Revision{SourceKind: kind, Source: source}}
	}
	s := newSession(t, &fake{t: t, provenance: func(r *skerryv1.GetFileProvenanceRequest) (*skerryv1.GetFileProvenanceResponse, error) {
		return &skerryv1.GetFileProvenanceResponse{Source: "execution", File: &skerryv1.FileInfo{Path: r.Path, Type: "file", Size: 3, Digest: "sha256:1"}, NextPageToken: "more", Revisions: []*skerryv1.FileOrigin{
			{Revision: revision("modified", "execution", "ex_1"), Execution: &skerryv1.ExecutionOrigin{ExecutionId: "ex_1", Runner: "r1", Command: &skerryv1.Command{Shell: strings.Repeat("make ", 1000)},
				Environment: &skerryv1.EnvironmentUse{Name: "science", Revision: 4, RevisionId: "rev_1"}}},
			{Revision: revision("modified", "transfer", "tr_1"), Transfer: &skerryv1.TransferOrigin{TransferId: "tr_1", SourceWorkspace: "ws_1", SourceRunner: "r2", SourcePath: "a b"}},
			{Revision: revision("modified", "edit", "a\nb")}, {Revision: revision("kept", "write", "a")}}}, nil
	}})
	a := s.good("get_file_provenance", `{"path":"a"}`)
	lines := strings.Split(a.text[0], "\n")
	for i, want := range []string{"sha256:1; made by: execution", "by execution ex_1 on r1: make ", "by transfer tr_1 from workspace ws_1 on r2, path a b", `by edit "a\nb"`, "source unknown", `cursor "more"`} {
		if !strings.Contains(lines[i], want) {
			t.Errorf("line %d is %q, want %q", i, lines[i], want)
		}
	}
	if !strings.Contains(lines[1], "environment science, revision 4, rev_1") || len(lines[1]) > 1000 {
		t.Errorf("got %s", lines[1])
	}
}
