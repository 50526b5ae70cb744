package workspace

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/homelimits"
)

func TestThePersistentHomeOfAnotherRunnerCountsOnlyDuringAVisit(t *testing.T) {
	b := newBed(t)
	b.cfg.Quota = Quota{Bytes: 1 << 20}
	w := b.workspace(t)
	left := homelimits.Usage{Bytes: 900 << 10, Entries: 5}
	if err := w.setLeftAtHome(t.Context(), left); err != nil {
		t.Fatal(err)
	}
	check := func(name string, home *skerryv1.WorkspaceLimits, wantOver bool, wantCarried homelimits.Usage) {
		t.Helper()
		if err := w.SetHomeLimits(t.Context(), home); err != nil {
			t.Fatal(err)
		}
		shell(t, w, "head -c 200K /dev/urandom >"+name)
		if c := commit(t, w, "execution:"+name); (c.Over != nil) != wantOver {
			t.Errorf("%s: over %+v", name, c.Over)
		}
		encoded, err := w.Extras(t.Context())
		if got := broughtUsage(encoded); err != nil || got != wantCarried {
			t.Errorf("%s: the next runner gets %+v, %v", name, got, err)
		}
	}
	check("visiting", &skerryv1.WorkspaceLimits{WorkspaceBytes: 1 << 20}, true, left)
	// An admin has removed the home, and its files with it.
	check("settled", nil, false, homelimits.Usage{})
}

func TestAVisitorsGrowthCountsEvenIfTheDiskShowsNone(t *testing.T) {
	w := newBed(t).workspace(t)
	if err := w.setLeftAtHome(t.Context(), homelimits.Usage{Bytes: 900 << 30}); err != nil {
		t.Fatal(err)
	}
	if err := w.SetHomeLimits(t.Context(), &skerryv1.WorkspaceLimits{WorkspaceBytes: 900<<30 + 64<<20}); err != nil {
		t.Fatal(err)
	}
	if c := commit(t, w, "execution:empty"); c.Over != nil {
		t.Fatalf("over %+v", c.Over)
	}
	shell(t, w, "truncate -s 65M sparse")
	if commit(t, w, "execution:sparse").Over == nil {
		t.Error("the workspace is within its quota")
	}
}
