package transfer

import (
	"errors"
	"os"
	"testing"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestTransferredFilesAreNewestAndKeepTheirOrder(t *testing.T) {
	c := newCluster(t)
	b := c.runner("r1")
	b.cfg.Batch.Files = 1
	target := b.workspace(map[string]string{"d/a": "same", "d/b": "old", "d/built": "here"})
	source := b.workspace(map[string]string{"d/a": "same", "d/b": "new", "d/c": "new", "d/e": "new"})
	oldestFirst := []string{"e", "c", "b", "a"}
	for i, name := range oldestFirst {
		if err := os.Chtimes(source.Tree()+"/d/"+name, time.Time{}, time.Unix(int64(1000+i), 0)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := source.Commit(t.Context(), "execution:2"); err != nil {
		t.Fatal(err)
	}
	spec := c.spec(b, b, source, target, mapping("d", "d"))
	spec.Conflict = skerryv1.ConflictOverwrite
	if status := b.finish(spec); status.State != skerryv1.StateCompleted {
		t.Fatal(status)
	}
	var previous time.Time
	for _, name := range append([]string{"built"}, oldestFirst...) {
		info, err := os.Stat(target.Tree() + "/d/" + name)
		if err != nil {
			t.Fatal(err)
		}
		if !info.ModTime().After(previous) {
			t.Errorf("%s has the time %v, which is not after %v", name, info.ModTime(), previous)
		}
		previous = info.ModTime()
	}
}

func TestATransferDoesNotMakeAnOutdatedOutputCurrent(t *testing.T) {
	c := newCluster(t)
	b := c.runner("r1")
	target := b.workspace(map[string]string{"Makefile": "d/total: data; cp data d/total\n", "d/total": "same", "data": "newer"})
	source := b.workspace(map[string]string{"d/note": "new", "d/total": "same"})
	for file, second := range map[string]int64{source.Tree() + "/d/note": 1, source.Tree() + "/d/total": 2, target.Tree() + "/d/total": 2} {
		if err := os.Chtimes(file, time.Time{}, time.Unix(second, 0)); err != nil {
			t.Fatal(err)
		}
	}
	_, errSource := source.Commit(t.Context(), "execution:2")
	_, errTarget := target.Commit(t.Context(), "execution:2")
	if err := errors.Join(errSource, errTarget); err != nil {
		t.Fatal(err)
	}
	if status := b.finish(c.spec(b, b, source, target, mapping("d", "d"))); status.State != skerryv1.StateCompleted {
		t.Fatal(status)
	}
	info, err := os.Stat(target.Tree() + "/d/total")
	if err != nil || info.ModTime().Unix() != 2 {
		t.Errorf("the output was touched: %v, %v", info, err)
	}
}

func TestATransferredOutputStaysOlderThanANewerSourceOutsideTheCopy(t *testing.T) {
	built := time.Date(2020, time.January, 1, 0, 0, 0, 0, time.UTC)
	for _, withSource := range []bool{false, true} {
		c := newCluster(t)
		b := c.runner("r1")
		target := b.workspace(map[string]string{"Makefile": "total: data; cp data total\n", "data": "same"})
		source := b.workspace(map[string]string{"data": "same", "total": "new"})
		errs := []error{os.Chtimes(source.Tree()+"/data", time.Time{}, built.Add(-time.Hour)), os.Chtimes(source.Tree()+"/total", time.Time{}, built)}
		_, err := source.Commit(t.Context(), "execution:2")
		if err := errors.Join(append(errs, err)...); err != nil {
			t.Fatal(err)
		}
		mappings := []*skerryv1.TransferMapping{mapping("total", "total")}
		if withSource {
			mappings = append(mappings, mapping("data", "data"))
		}
		if status := b.finish(c.spec(b, b, source, target, mappings...)); status.State != skerryv1.StateCompleted {
			t.Fatal(status)
		}
		if info, err := os.Stat(target.Tree() + "/total"); err != nil || info.ModTime().Equal(built) == withSource {
			t.Errorf("the copy includes the source: %v; the output is %v, %v", withSource, info, err)
		}
	}
}
