package audit

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func open(t *testing.T, dir string, maxBytes int64) (_ *Logs, stop func()) {
	t.Helper()
	logs, err := Open(Config{Dir: dir, Coordinator: "c1", MaxBytes: maxBytes, MaxAge: 48 * time.Hour, Now: time.Now, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { logs.Run(ctx) })
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return logs, stop
}

func (l *chainLog) fill(n int) {
	for i := range n {
		l.add(entry{record: &skerryv1.AuditRecord{Agent: fmt.Sprint("a", i+1), Action: "RunShell", Result: resultOK}})
	}
}

func (l *chainLog) check(t *testing.T, anchors ...string) *skerryv1.AuditLogStatus {
	t.Helper()
	status, err := l.verify(t.Context(), anchors)
	if err != nil {
		t.Fatal(err)
	}
	return status
}

func (l *chainLog) find(t *testing.T, filter *skerryv1.ListAuditRecordsRequest) []*skerryv1.AuditRecord {
	t.Helper()
	filter.Limit = 1 << 20
	records, err := l.read(t.Context(), filter, 0)
	if err != nil {
		t.Fatal(err)
	}
	return records
}

func rewrite(t *testing.T, dir string, change func(lines []string) []string) {
	t.Helper()
	path := filepath.Join(dir, "calls", segmentName(1))
	data, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, []byte(strings.Join(change(slices.Collect(strings.Lines(string(data)))), "")), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestVerifyFindsChanges(t *testing.T) {
	for want, change := range map[string]func([]string) []string{
		"line 3: the record does not match": func(l []string) []string { l[2] = strings.Replace(l[2], `"a3"`, `"a9"`, 1); return l },
		"records 2 to 3 are missing":        func(l []string) []string { return slices.Delete(l, 1, 3) },
		"1 to 1 are missing at the start":   func(l []string) []string { return l[1:] },
		"records 4 to 5 are missing":        func(l []string) []string { return l[:3] },
		"record 2 does not continue":        func(l []string) []string { l[1], l[2] = l[2], l[1]; return l },
		"record 4 does not continue": func(l []string) []string {
			before, _ := unseal([]byte(strings.TrimSpace(l[1])))
			forged, _, _ := seal(&skerryv1.AuditRecord{Agent: "other"}, before)
			l[2] = string(forged)
			return l
		},
	} {
		dir := t.TempDir()
		logs, stop := open(t, dir, 1<<20)
		logs.calls.fill(5)
		if s := logs.calls.check(t); len(s.Problems) > 0 || s.Records != 5 {
			t.Fatal(s)
		}
		rewrite(t, dir, change)
		running := logs.calls.check(t).Problems
		stop()
		logs, _ = open(t, dir, 1<<20)
		logs.calls.fill(1)
		for _, got := range [][]string{running, logs.calls.check(t).Problems} {
			if !strings.Contains(strings.Join(got, "\n"), want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
}

func TestOnlyAnAnchorFindsARebuiltChain(t *testing.T) {
	logs, _ := open(t, t.TempDir(), 1<<20)
	logs.calls.fill(3)
	anchor := logs.calls.check(t).Anchor
	if s := logs.calls.check(t, anchor); len(s.Problems) > 0 {
		t.Error(s)
	}
	rebuilt, _ := open(t, t.TempDir(), 1<<20)
	for _, want := range []string{"ends before its anchor", "differs from its anchor"} {
		rebuilt.calls.fill(2)
		if with, without := rebuilt.calls.check(t, anchor), rebuilt.calls.check(t); !strings.Contains(fmt.Sprint(with.Problems), want) || len(without.Problems) > 0 {
			t.Errorf("with the anchor: %v; without: %v", with, without)
		}
	}
}

func TestTornLastLineIsRemovedAndRecorded(t *testing.T) {
	for _, tail := range []string{`{"seq":"4","ti`, "\x00\x00\x00"} {
		dir := t.TempDir()
		logs, stop := open(t, dir, 1<<20)
		logs.calls.fill(3)
		stop()
		rewrite(t, dir, func(l []string) []string { return append(l, tail) })
		logs, _ = open(t, dir, 1<<20)
		logs.calls.fill(1)
		notes := logs.calls.find(t, &skerryv1.ListAuditRecordsRequest{Action: actionRecover})
		if s := logs.calls.check(t); len(s.Problems) > 0 || s.Records != 5 || len(notes) != 1 || notes[0].Details["droppedBytes"] != fmt.Sprint(len(tail)) {
			t.Error(s, notes)
		}
	}
}

func TestRetentionKeepsTheChainVerifiable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most = 16 << 10
		dir := t.TempDir()
		logs, _ := open(t, dir, most)
		logs.calls.fill(300)
		time.Sleep(2 * syncEvery)
		files, _ := segments(filepath.Join(dir, "calls"))
		if s := logs.calls.check(t); len(s.Problems) > 0 || s.Records < 30 || s.Records > most/200 || len(files) < 4 {
			t.Fatal(s, files)
		}
		if err := os.Chtimes(files[0].path, time.Time{}, time.Now().Add(-49*time.Hour)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * pruneEvery)
		left, _ := segments(filepath.Join(dir, "calls"))
		if s := logs.calls.check(t); len(s.Problems) > 0 || left[0] != files[1] {
			t.Fatal("the old file was not the one removed", s, left)
		}
		if err := os.Remove(left[0].path); err != nil {
			t.Fatal(err)
		}
		if s := logs.calls.check(t); !strings.Contains(fmt.Sprint(s.Problems), "missing at the start") {
			t.Error(s)
		}
	})
}

func TestUnauthenticatedFloodDisplacesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logs, _ := open(t, t.TempDir(), 64<<10)
		logs.calls.fill(20)
		r := NewRecorder(logs, Options{}, func(*http.Request) auth.Identity { return auth.Identity{} })
		refuse := r.Observe(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) { r.Refused(req, auth.Unauthenticated("no token")) }),
			func(*http.Request) string { return "192.0.2.1" })
		for range 5000 {
			refuse.ServeHTTP(nil, httptest.NewRequest(http.MethodPost, "/mcp", nil))
		}
		time.Sleep(2 * syncEvery)
		counts := logs.unauthenticated.find(t, &skerryv1.ListAuditRecordsRequest{Action: actionDrop})
		if s := logs.calls.check(t); s.Records != 20 || len(counts) != 1 || counts[0].Details["records"] != fmt.Sprint(5000-unauthenticatedBurst) {
			t.Error(s, counts)
		}
		if s := logs.unauthenticated.check(t); len(s.Problems) > 0 || s.Records >= unauthenticatedBurst {
			t.Error("the flood was not pruned", s)
		}
	})
}

func FuzzLines(f *testing.F) {
	f.Add(`x","result":"ok`, []byte(`{"seq":"1"}`))
	f.Fuzz(func(t *testing.T, text string, junk []byte) {
		unseal(junk)
		match(junk, &skerryv1.ListAuditRecordsRequest{}, 0)
		e := entry{record: &skerryv1.AuditRecord{Result: resultFailed, Message: text}, request: map[string]string{"path": text}}
		line, want, err := seal(e.masked(), link{})
		line = bytes.TrimSuffix(line, []byte("\n"))
		if got, ok := unseal(line); err != nil || !ok || got != want || bytes.ContainsRune(line, '\n') ||
			match(line, &skerryv1.ListAuditRecordsRequest{Result: resultFailed}, 0) == nil {
			t.Errorf("%q: %v", line, err)
		}
	})
}
