package mcp

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// artifacts answers like a coordinator: what is called "taken" is another's.
type artifacts struct{ listed int }

func (artifacts) one(name string, version uint32) *skerryv1.Artifact {
	return &skerryv1.Artifact{Id: "art_1", Name: name, Latest: &skerryv1.ArtifactVersion{Id: "av_1", Number: version, Size: 3, MediaType: "text/plain", State: "available",
		Origin: &skerryv1.ArtifactOrigin{Agent: "ann", Path: "out/" + name}}}
}

func (f artifacts) DeclareArtifacts(_ context.Context, r *connect.Request[skerryv1.DeclareArtifactsRequest]) (*connect.Response[skerryv1.DeclareArtifactsResponse], error) {
	out := &skerryv1.DeclareArtifactsResponse{}
	for _, p := range r.Msg.GetPaths() {
		d := &skerryv1.DeclaredArtifact{Path: p, Artifact: f.one(p, 2)}
		if p == "taken" {
			d = &skerryv1.DeclaredArtifact{Path: p, Message: "the latest version is av_9", Problem: &skerryv1.Problem{Reason: problem.VersionConflict, Field: "baseVersionId", Remedy: "pass baseVersionId"}}
		}
		if p == "none" {
			d = &skerryv1.DeclaredArtifact{Path: p, Message: "no such file", Problem: &skerryv1.Problem{Reason: problem.NotFound}}
		}
		out.Results = append(out.Results, d)
	}
	return connect.NewResponse(out), nil
}

func (f artifacts) ListArtifacts(_ context.Context, r *connect.Request[skerryv1.ListArtifactsRequest]) (*connect.Response[skerryv1.ListArtifactsResponse], error) {
	out := &skerryv1.ListArtifactsResponse{}
	for i := range f.listed {
		a := f.one(fmt.Sprintf("%03d%s", i, strings.Repeat("n", 240)), 1)
		if a.GetName() <= r.Msg.GetPageToken() {
			continue
		}
		if len(out.GetArtifacts()) == int(r.Msg.GetLimit()) {
			out.NextPageToken = out.GetArtifacts()[r.Msg.GetLimit()-1].GetName()
			break
		}
		a.Description = strings.Repeat("d", 1000)
		out.Artifacts = append(out.Artifacts, a)
	}
	return connect.NewResponse(out), nil
}

func (f artifacts) ReadArtifact(_ context.Context, r *connect.Request[skerryv1.ReadArtifactRequest]) (*connect.Response[skerryv1.ReadArtifactResponse], error) {
	return answer(&skerryv1.ReadArtifactResponse{Artifact: &skerryv1.ArtifactReference{Name: r.Msg.GetArtifact().GetName()}, Version: f.one("", r.Msg.GetArtifact().GetVersion()).GetLatest(),
		Text: "one\n", Offset: 1, Lines: 1}, nil)
}

func (artifacts) CopyArtifact(_ context.Context, r *connect.Request[skerryv1.CopyArtifactRequest]) (*connect.Response[skerryv1.CopyArtifactResponse], error) {
	return answer(&skerryv1.CopyArtifactResponse{Artifact: &skerryv1.ArtifactReference{Name: r.Msg.GetArtifact().GetName(), Version: 4}, Path: r.Msg.GetPath()}, nil)
}

func TestArtifactTools(t *testing.T) {
	s := newSession(t, &fake{t: t, artifacts: artifacts{listed: 150}})
	if got := s.good("declare_artifact", `{"paths":["a","taken"]}`).text[0]; !strings.Contains(got, "a is a (art_1), version 2") || !strings.Contains(got, "taken failed: VERSION_CONFLICT") || !strings.Contains(got, "base_version_id") {
		t.Errorf("several: %s", got)
	}
	if got := s.good("declare_artifact", `{"paths":["a","none"]}`).text[0]; !strings.HasSuffix(got, "none failed: NOT_FOUND: no such file\n") {
		t.Errorf("without a remedy: %q", got)
	}
	if p := s.call("declare_artifact", `{"path":"taken"}`).problem(t); p.Reason != problem.VersionConflict || p.Field != "base_version_id" || p.Remedy != "pass base_version_id" {
		t.Errorf("one that fails: %+v", p)
	}
	for _, args := range []string{`{}`, `{"path":"a","paths":["b"]}`} {
		if p := s.call("declare_artifact", args).problem(t); p.Reason != problem.InvalidArgument {
			t.Errorf("%s: %+v", args, p)
		}
	}
	for cursor, listed := "", 0; ; {
		list := s.good("list_artifacts", fmt.Sprintf(`{"cursor":%q}`, cursor))
		if len(list.text[0]) > maxText || list.size > maxJSON {
			t.Errorf("a long list has %d bytes of text and %d of JSON", len(list.text[0]), list.size)
		}
		if listed += strings.Count(list.text[0], "(art_1)"); listed > 150 {
			t.Fatal("the list has no end")
		}
		var more bool
		if _, cursor, more = strings.Cut(list.text[0], "next page: cursor "); !more {
			if listed != 150 {
				t.Errorf("%d of 150 are listed", listed)
			}
			break
		}
		cursor = strings.Trim(cursor, "\"\n")
	}
	if got := s.good("read_artifact", `{"name":"report","version":3}`); got.text[0] != "report, version 3, 3 bytes, lines 1 to 1; end of file" || got.text[1] != "one\n" {
		t.Errorf("read %q", got.text)
	}
	if p := s.call("read_artifact", `{"version":3}`).problem(t); p.Reason != problem.InvalidArgument {
		t.Errorf("no artifact: %+v", p)
	}
	if got := s.good("copy_artifact", `{"artifact_id":"art_1","path":"in/a"}`).text[0]; !strings.Contains(got, "version 4, to in/a") {
		t.Errorf("copied: %s", got)
	}
}
