package transfer

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/workspace"
)

func (b *bench) listed(id string) (lines []string) {
	for req := (&skerryv1.ListTransferFilesRequest{TransferId: id, Limit: 70}); ; {
		page, err := b.Files(b.c.t.Context(), req)
		if err != nil {
			b.c.t.Fatal(err)
		}
		for _, f := range page.Files {
			lines = append(lines, fmt.Sprintln(f.Path, f.Type, f.Size, f.State, f.Problem.GetReason()))
		}
		if req.After = page.Next; page.Next == 0 {
			return lines
		}
	}
}

func TestRepeatedTransferWritesOnlyChanges(t *testing.T) {
	c := newCluster(t)
	b := c.runner("b")
	b.cfg.Batch.Files = 100
	files := map[string]string{"d/.env": "refused even if equal"}
	for i := range 300 {
		files[fmt.Sprintf("d/%d/f\xff%d", i%3, i)] = fmt.Sprint(i)
	}
	source := b.workspace(files)
	files["d/0/f\xff0"], files["d/2/f\xff98"] = "old", "old"
	w := b.workspace(files)
	first, again := c.spec(b, b, source, b.workspace(nil), mapping("d", "d")), c.spec(b, b, source, w, mapping("d", "d"))
	again.Conflict = skerryv1.ConflictOverwrite
	interrupted := []journal.TransferFile{{Seq: firstSeq + 9, Path: "d/stale", State: skerryv1.FilePending}}
	if err := b.journal.AddTransferFiles(t.Context(), again.TransferId, interrupted, nil); err != nil {
		t.Fatal(err)
	}
	if want, got := b.finish(first), b.finish(again); got.String() != want.String() {
		t.Errorf("status %v, want %v", got, want)
	}
	if want, got := b.listed(first.TransferId), b.listed(again.TransferId); len(got) != 305 || !slices.Equal(got, want) {
		t.Errorf("outcomes %q, want %q", got, want)
	}
	if text, err := os.ReadFile(w.Tree() + "/d/2/f\xff98"); string(text) != "98" || w.Head().Seq != 2 {
		t.Errorf("content %q, %v after %d commits", text, err, w.Head().Seq)
	}
}

func TestTransferComparesAfterEarlierWriters(t *testing.T) {
	c := newCluster(t)
	b, files := c.runner("b"), map[string]string{"f": "same"}
	w := b.workspace(files)
	spec := c.spec(b, b, b.workspace(files), w, mapping("f", "f"))
	ticket, err := w.Enqueue(workspace.Claim{Access: workspace.Ordered})
	if err != nil {
		t.Fatal(err)
	}
	defer ticket.Release()
	j := newJob(b.Manager, journal.Transfer{Spec: spec, Status: &skerryv1.TransferStatus{}})
	if err := j.expand(mustDigest(t, spec.Root)); err != nil || j.status.Counts.Pending != 1 {
		t.Errorf("%v, %v; want the file pending", j.status, err)
	}
}

func FuzzRun(f *testing.F) {
	f.Add("a/b", "a/c", int64(7))
	f.Fuzz(func(t *testing.T, a, b string, size int64) {
		_, _ = appendRun(nil, journal.TransferFile{Path: a, Size: size}, 0) // must not panic
		var r run
		var want []journal.TransferFile
		for i, p := range []string{a, b} {
			want = append(want, journal.TransferFile{Seq: int64(i + 1), Path: p, Type: "file", Size: size, State: skerryv1.StateCompleted})
			r.add(want[i], cas.TypeFile)
		}
		if got, err := unpack(r.end(nil), 0, 2); err != nil || !slices.Equal(got, want) {
			t.Errorf("%v, %v; want %v", got, err, want)
		}
	})
}
