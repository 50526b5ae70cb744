package recipe

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/cas"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAuthorRanWhenTheFileWasWritten(t *testing.T) {
	at := func(s int64) *timestamppb.Timestamp { return timestamppb.New(time.Unix(s, 0)) }
	ran := func(id string, from int64, to *timestamppb.Timestamp) *skerryv1.Execution {
		return &skerryv1.Execution{Id: id, Times: &skerryv1.Times{Accepted: at(from), Started: at(from), Ended: to}}
	}
	candidates := []*skerryv1.Execution{ran("committer", 50, at(51)), ran("server", 10, nil), ran("plot", 20, at(40))}
	for written, want := range map[int64]string{15: "server", 30: "plot", 45: "server", 50: "committer", 1: "committer"} {
		if got := author(candidates, "committer", time.Unix(written, 0)).GetId(); got != want {
			t.Errorf("written at %d: %s, want %s", written, got, want)
		}
	}
	if got := author(candidates, "notes.txt", time.Unix(1, 0)); got != nil {
		t.Errorf("a bystander of a write became the author of an older file: %v", got)
	}
}

func TestCopiesBesideACommandAreNotItsWork(t *testing.T) {
	running := []string{ids.New(ids.Execution, 1, time.Now()).String()}
	for source, want := range map[string]bool{"upload:archive": false, "transfer:t": false, "artifact:a": false, "upload:fit.png": false, "write:fit.png": false,
		"write:notes.txt": true, "recovery:": true} {
		kind, detail, _ := strings.Cut(source, ":")
		if got := byCommand(&skerryv1.Revision{SourceKind: kind, Source: detail, Overlapping: running}, "fit.png"); got != want {
			t.Errorf("%s: %v", source, got)
		}
	}
}

func TestInputPrecedesCheckpoints(t *testing.T) {
	store, err := cas.Open(t.Context(), t.TempDir(), cas.Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	var heads []cas.Head
	var last cas.Head
	for _, source := range []string{"execution:first", "write:script", "checkpoint:long", "execution+long:short", "execution:long"} {
		tree, err := store.PutDirectory(t.Context(), &cas.Directory{Root: true, Entries: []cas.Entry{{Name: "link", Type: cas.TypeSymlink, Target: source}}})
		if err != nil {
			t.Fatal(err)
		}
		if last, err = store.Commit(t.Context(), cas.CommitRequest{Head: "ws", Epoch: 1, Expect: last.Commit, Tree: tree, Source: source}); err != nil {
			t.Fatal(err)
		}
		heads = append(heads, last)
	}
	for _, c := range []struct {
		execution string
		commit    int
		want      cas.Digest
	}{{"first", 0, cas.Digest{}}, {"long", 2, heads[1].Tree}, {"long", 4, heads[1].Tree}, {"short", 3, heads[2].Tree}} {
		if got, err := inputOf(t.Context(), store, c.execution, heads[c.commit].Commit.String()); err != nil || got != c.want {
			t.Errorf("%s from commit %d: %v, %v; want %v", c.execution, c.commit, got, err, c.want)
		}
	}
}
