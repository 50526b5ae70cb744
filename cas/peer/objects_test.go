package peer

import (
	"bytes"
	"path/filepath"
	"slices"
	"testing"

	"skerry.internal/cas"
	"skerry.internal/internal/testkit/suitetest"
)

func scrubbed(t *testing.T, s *cas.Store) cas.DamageReport {
	t.Helper()
	if _, err := s.Scrub(t.Context(), cas.ScrubOptions{}); err != nil {
		t.Fatal(err)
	}
	return surveyed(t, s)
}

func surveyed(t *testing.T, s *cas.Store) cas.DamageReport {
	t.Helper()
	report, err := s.SurveyDamage(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return report
}

func storeAt(t *testing.T) (*cas.Store, string) {
	dir := t.TempDir()
	s, err := cas.Open(t.Context(), dir, cas.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s, dir
}

func TestI5EveryKindOfObjectIsRepaired(t *testing.T) {
	from := openStore(t)
	to, dir := storeAt(t)
	snapshot(t, from, sampleTree(t), "ws")
	head, _ := from.Head(t.Context(), "ws")
	history, err := from.ExportHistory(t.Context(), head.Commit)
	server, a := newServer(t, from, Limits{})
	if err == nil {
		_, err = Pull(t.Context(), to, &direct{server: server, token: a.grant(t, history)}, history, PullOptions{})
	}
	if err != nil || to.ImportHistory(t.Context(), "ws", history, head.Commit) != nil {
		t.Fatal("copy the head: ", err)
	}
	suitetest.DamageStore(t, dir, func([]byte) bool { return true })

	kinds := map[cas.Kind]bool{}
	for report := scrubbed(t, to); len(report.Objects) > 0; report = surveyed(t, to) {
		if len(report.Roots) != 1 || report.Roots[0].Name != "ws" || report.Roots[0].HistoryOnly || to.Sound() {
			t.Fatalf("affected: %+v", report.Roots)
		}
		offer, offered, err := server.OfferObjects(t.Context(), report.Objects)
		if err != nil || len(offered) != len(report.Objects) {
			t.Fatalf("%d of %d offered: %v", len(offered), len(report.Objects), err)
		}
		if _, err := PullObjects(t.Context(), to, &direct{server: server, token: a.grant(t, offer)}, offered, PullOptions{}); err != nil {
			t.Fatal(err)
		}
		for _, r := range offered {
			kinds[r.Kind] = true
		}
	}
	if len(kinds) != 4 || !to.Sound() {
		t.Errorf("repaired kinds %v, sound %v", kinds, to.Sound())
	}
	// Only the two directories of the history tree, which nothing needs, are still damaged.
	if sum, err := to.Scrub(t.Context(), cas.ScrubOptions{}); err != nil || sum.Damaged != 2 {
		t.Errorf("the next scrub reports %d records, %v", sum.Damaged, err)
	}
	if rep, err := to.Verify(t.Context(), cas.VerifyOptions{Reachable: true}); err != nil || len(rep.Missing) > 0 || rep.Commits != 1 {
		t.Errorf("verify: %d commits, missing %v, %v", rep.Commits, rep.Missing, err)
	}
}

func TestOfferReachesOnlyItsIntactObjects(t *testing.T) {
	from, dir := storeAt(t)
	work := t.TempDir()
	writeFile(t, filepath.Join(work, "private"), []byte("private"))
	writeFile(t, filepath.Join(work, "bad"), []byte("damaged here too"))
	root := snapshot(t, from, work, "ws")
	suitetest.DamageStore(t, dir, func(b []byte) bool { return string(b) == "damaged here too" })
	server, a := newServer(t, from, Limits{})
	offer, offered, err := server.OfferObjects(t.Context(), []cas.Ref{{Kind: cas.KindDirectory, Digest: root},
		{Kind: cas.KindBlob, Digest: cas.DigestOf([]byte("damaged here too"))}, {Kind: cas.KindBlob, Digest: cas.DigestOf([]byte("absent"))}})
	if err != nil || len(offered) != 1 || offered[0].Digest != root {
		t.Fatalf("offered %v, %v", offered, err)
	}
	source, to := &direct{server: server, token: a.grant(t, offer)}, openStore(t)
	if _, err := PullObjects(t.Context(), to, source, offered, PullOptions{}); err != nil {
		t.Fatal(err)
	}
	below := []cas.Ref{{Kind: cas.KindBlob, Digest: cas.DigestOf([]byte("private")), Size: 7}}
	if _, err := PullObjects(t.Context(), to, source, below, PullOptions{}); ReasonOf(err) != NotFound {
		t.Errorf("a file below the offered directory: %v", err)
	}
}

func TestSalvageOmitsOnlyWhatIsDamaged(t *testing.T) {
	s, dir := storeAt(t)
	work := t.TempDir()
	for _, path := range []string{"a/bad", "a/good", "b/in-a-bad-directory"} {
		writeFile(t, filepath.Join(work, path), []byte("content of "+filepath.Base(path)[:3]))
	}
	root := snapshot(t, s, work, "ws")
	suitetest.DamageStore(t, dir, func(b []byte) bool {
		return string(b) == "content of bad" || bytes.Contains(b, []byte("in-a-bad-directory"))
	})
	if roots := scrubbed(t, s).Roots; len(roots) != 1 || roots[0].Path != "a/bad" {
		t.Errorf("affected: %+v", roots)
	}
	session, err := s.NewSession(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer session.End()
	kept, omitted, err := session.Salvage(t.Context(), root)
	if err != nil || !slices.Equal(omitted, []string{"a/bad", "b"}) {
		t.Fatalf("omitted %q, %v", omitted, err)
	}
	if _, err := s.Lookup(t.Context(), kept, "a/good"); err != nil || s.Pin(t.Context(), "kept", kept) != nil {
		t.Errorf("the salvaged tree is incomplete: %v", err)
	}
}
