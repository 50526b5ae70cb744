package workspace

import (
	"os"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestADataDirectoryWithASpareOpens(t *testing.T) {
	b := newBed(t)
	tree, _, err := b.Spare.Make(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	w := b.workspace(t)
	if _, err := os.Stat(tree); err != nil {
		t.Fatalf("a workspace took the spare: %v", err)
	}
	next, err := NewManager(b.Manager.dir, b.store, b.journal, b.cfg, b.log, prometheus.NewRegistry())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(tree); !os.IsNotExist(err) {
		t.Errorf("the spare is left: %v", err)
	}
	if all, err := next.Recorded(t.Context()); err != nil || len(all) != 1 || all[w.ID] == nil {
		t.Errorf("workspaces %v, %v", all, err)
	}
}
