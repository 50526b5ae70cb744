package workspace

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"skerry.internal/proto/problem"
	"skerry.internal/sandbox/diskquota"
)

func TestI6AdmissionByAccess(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var l lane
		var queue []*Ticket
		for range 40 {
			if at := rapid.IntRange(0, 8).Draw(t, "release"); at < len(queue) {
				queue[at].Release()
				queue = slices.Delete(queue, at, at+1)
			} else {
				ticket, _ := l.take(Claim{Access: Access(rapid.IntRange(0, 2).Draw(t, "access"))})
				queue = append(queue, ticket)
			}
			earlier := map[Access]bool{}
			for i, ticket := range queue {
				want := map[Access]bool{Exclusive: i == 0, Ordered: !earlier[Exclusive] && !earlier[Ordered], Concurrent: !earlier[Exclusive]}[ticket.claim.Access]
				admitted := false
				select {
				case <-ticket.Admitted():
					admitted = true
				default:
				}
				if admitted != want {
					t.Fatalf("access %d behind %v: admitted is %v", ticket.claim.Access, earlier, admitted)
				}
				earlier[ticket.claim.Access] = true
			}
		}
	})
}

// startWriting leaves a file open, as a running command would.
func startWriting(t *testing.T, w *Workspace, name, text string) *os.File {
	t.Helper()
	f, err := os.OpenFile(w.Tree()+"/"+name, os.O_RDWR|os.O_CREATE|os.O_TRUNC|os.O_APPEND, 0o644)
	if err == nil {
		t.Cleanup(func() { _ = f.Close() })
		_, err = f.WriteString(text)
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func wantCommitted(t *testing.T, w *Workspace, files map[string]string) {
	t.Helper()
	v, err := w.View(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if page, err := v.ReadText(t.Context(), name, 0, 10); page.GetText()+reason(err) != want {
			t.Errorf("%s is %q, %v; want %q", name, page.GetText(), err, want)
		}
	}
}

func TestI4FilesBeingWrittenKeepTheirLastVersion(t *testing.T) {
	w := newBed(t).workspace(t)
	if err := put(t, w, Write{Path: "d/e/model"}, "whole"); err != nil {
		t.Fatal(err)
	}
	commit(t, w, "write:d/e/model")
	w.Running.Add("job")
	model, fresh, mapped := startWriting(t, w, "d/e/model", "ha"), startWriting(t, w, "d/new", "half"), startWriting(t, w, "mapped", "half")
	memory, err := unix.Mmap(int(mapped.Fd()), 0, 4, unix.PROT_WRITE, unix.MAP_SHARED)
	if err := errors.Join(err, mapped.Close(), put(t, w, Write{Path: "done"}, "done")); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second starts from the stat cache
		s, err := w.Checkpoint(t.Context(), "job")
		if err != nil || fmt.Sprint(s.Unstable) != "[d/e/model d/new mapped]" || s.Bytes != 9 || s.Seq != 2 {
			t.Fatalf("%v, %v", s, err)
		}
		wantCommitted(t, w, map[string]string{"d/e/model": "whole", "d/new": problem.NotFound, "mapped": problem.NotFound, "done": "done"})
	}
	if err := errors.Join(model.Close(), fresh.Close(), unix.Munmap(memory)); err != nil {
		t.Fatal(err)
	}
	commit(t, w, "execution:job")
	wantCommitted(t, w, map[string]string{"d/e/model": "ha", "d/new": "half", "mapped": "half"})
	if span, err := w.SpanOf(t.Context(), "job"); err != nil || fmt.Sprint(span.Changes.GetCreated()) != "[d/new done mapped]" || span.Checkpoint.GetSeq() != 2 {
		t.Errorf("%+v, %v", span, err)
	}
}

func TestWritesLoseNothingOfARunningCommand(t *testing.T) {
	b := newBed(t)
	b.cfg.Quota.Bytes = 1 << 20
	w := b.workspace(t)
	w.Running.Add("job")
	log := startWriting(t, w, "log", "1")
	if _, err := w.Edit(t.Context(), Edit{Path: "log", Old: "1", New: "x"}); reason(err) != problem.WorkspaceBusy {
		t.Errorf("edit of an open file: %v", err)
	}
	if err := put(t, w, Write{Path: "log", IfExists: IfExistsAppend}, "2"); err != nil {
		t.Fatal(err)
	}
	commit(t, w, "write:log")
	wantCommitted(t, w, map[string]string{"log": "12"})
	_, _ = log.WriteString("3")
	large := strings.Repeat("x", 600<<10)
	startWriting(t, w, "uncommitted", large)
	w.meter.tally = diskquota.Tally{} // other tests' deletions could hide the growth
	if err := put(t, w, Write{Path: "more"}, large); reason(err) != problem.LimitExceeded {
		t.Errorf("a write past the quota: %v", err)
	}
	commit(t, w, "execution:job")
	wantCommitted(t, w, map[string]string{"log": "123"})
}

func TestWritesCountThePersistentHome(t *testing.T) {
	b := newBed(t)
	b.cfg.Quota.Bytes = 1 << 20
	w := b.workspace(t)
	home, err := w.MakeHome()
	if err := errors.Join(err, os.WriteFile(home+"/cache", make([]byte, 600<<10), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := put(t, w, Write{Path: "f"}, strings.Repeat("x", 600<<10)); reason(err) != problem.LimitExceeded {
		t.Errorf("past the quota: %v", err)
	}
	if err := put(t, w, Write{Path: "f"}, strings.Repeat("x", 300<<10)); err != nil {
		t.Errorf("within the quota: %v", err)
	}
}

func FuzzSource(f *testing.F) {
	f.Add("a+b:c", uint8(2))
	f.Add(strings.Repeat("p", 4000), uint8(200))
	f.Fuzz(func(t *testing.T, path string, n uint8) {
		var ids []string
		for i := range int(n) + 1 {
			ids = append(ids, fmt.Sprintf("ex_%026d", i))
		}
		source := formatSource("write:"+path, slices.Clone(ids))
		if len(ids) > maxOverlapping {
			ids = append(ids[:maxOverlapping], moreOverlapping)
		}
		kind, detail, got := parseSource(source)
		if kind != "write" || !slices.Equal(got, ids) || len(source) > maxSource || len(source) < maxSource && detail != path {
			t.Errorf("%q reads as %q, %q, %q", source, kind, detail, got)
		}
	})
}
