package state

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

func changeNames(s *State, second int64, op *raftlogv1.ChangeImageNames) {
	s.Apply([]Entry{{Index: uint64(second), Command: &raftlogv1.Command{Id: fmt.Sprint("cm_", second), Time: at(second), Op: &raftlogv1.Command_ChangeImageNames{ChangeImageNames: op}}}})
}

func annsName(id string, given int64) []*raftlogv1.ImageName {
	return []*raftlogv1.ImageName{{Agent: "ann", Name: "task", ImageId: id, Changed: at(given)}}
}

func TestARunnersNameReplacesOnlyAnOlderImportedOne(t *testing.T) {
	s := New()
	for i, step := range []struct {
		op   *raftlogv1.ChangeImageNames
		want string
	}{
		{&raftlogv1.ChangeImageNames{Imported: annsName("first", 50)}, "first"},
		{&raftlogv1.ChangeImageNames{Imported: annsName("older", 40)}, "first"},
		{&raftlogv1.ChangeImageNames{Imported: annsName("newer", 60)}, "newer"},
		{&raftlogv1.ChangeImageNames{Imported: annsName("after the first import", 101)}, "newer"},
		{&raftlogv1.ChangeImageNames{Given: annsName("given", 1)}, "given"},
		{&raftlogv1.ChangeImageNames{Imported: annsName("from a fast clock", 9000)}, "given"},
		{&raftlogv1.ChangeImageNames{Deleted: annsName("newer", 0)}, "given"},
		{&raftlogv1.ChangeImageNames{Deleted: annsName("given", 0)}, ""},
		{&raftlogv1.ChangeImageNames{Imported: annsName("given", 9000)}, ""},
	} {
		changeNames(s, int64(100+i), step.op)
		if got := s.Read().ImageName("ann", "task", "").GetImageId(); got != step.want {
			t.Fatalf("after %v, the name means %q, want %q", step.op, got, step.want)
		}
	}
}

func TestARestoreKeepsOrReopensImageNames(t *testing.T) {
	for cluster, want := range map[string]string{"saved": "given since", "new": "from a runner"} {
		saved, present := New(), New()
		for s, id := range map[*State]string{saved: "saved", present: cluster} {
			s.Apply([]Entry{{Index: 1, Command: &raftlogv1.Command{Id: "init", Op: &raftlogv1.Command_InitCluster{InitCluster: &raftlogv1.InitCluster{ClusterId: id}}}}})
		}
		changeNames(saved, 10, &raftlogv1.ChangeImageNames{Given: annsName("saved", 0)})
		changeNames(present, 20, &raftlogv1.ChangeImageNames{Given: annsName("given since", 0)})
		if err := saved.KeepCluster(present.Read(), "lineage"); err != nil {
			t.Fatal(err)
		}
		changeNames(saved, 40, &raftlogv1.ChangeImageNames{Imported: annsName("from a runner", 30)})
		if got := saved.Read().ImageName("ann", "task", "").GetImageId(); got != want {
			t.Errorf("in the %s cluster, the name means %q, want %q", cluster, got, want)
		}
	}
}

// BenchmarkImageNames measures a state with 100,000 names of one agent.
func BenchmarkImageNames(b *testing.B) {
	const count = 100_000
	name := func(n int) *raftlogv1.ImageName {
		text := fmt.Sprintf("sweb.eval.x86_64.project__project-%d:latest", n)
		return &raftlogv1.ImageName{Agent: "ann", Name: "registry.example/library/" + text, Text: text, ImageId: fmt.Sprintf("sha256:%064x", n*7919), Architecture: "amd64"}
	}
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	s, before, second := New(), heap(), int64(0)
	give := func(n int) {
		second++
		changeNames(s, second, &raftlogv1.ChangeImageNames{Given: []*raftlogv1.ImageName{name(n)}})
	}
	for n := range count {
		give(n)
	}
	used, snapshot, known := heap()-before, bytesOf(b, s), name(count/2).GetName()
	for _, row := range []struct {
		name string
		do   func()
	}{
		{"resolve", func() { s.Read().ImageName("ann", known, "") }},
		{"give", func() { give(int(second) % count) }},
		{"count", func() { s.Read().FamilyImageNames("ann") }},
		{"restore", func() {
			if err := New().Restore(bytes.NewReader(snapshot)); err != nil {
				b.Error(err)
			}
		}},
	} {
		b.Run(row.name, func(b *testing.B) {
			for b.Loop() {
				row.do()
			}
			b.ReportMetric(used/(1<<20), "MiB-heap")
			b.ReportMetric(float64(len(snapshot))/(1<<20), "MiB-snapshot")
		})
	}
}
