package pilot

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestScratchSweepsOnlyAbandonedDirectories(t *testing.T) {
	parent := t.TempDir()
	t.Setenv("LOCAL", parent)
	create := func() *Scratch {
		s, err := (Job{}).NewScratch("$LOCAL")
		if err == nil {
			s.sweep.Wait()
			_, err = s.WriteConfig("text")
		}
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	running, killed := create(), create()
	_ = killed.dir.Close()
	if err := create().Close(false); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(parent + "/*"); len(left) != 1 || left[0] != running.dir.Name() {
		t.Errorf("left %v, want only %s", left, running.dir.Name())
	}
	if err := running.Close(false); err != nil || os.Remove(parent) != nil {
		t.Errorf("the last directory remains: %v", err)
	}
	if _, err := (Job{}).NewScratch(parent + "/$SKERRY_UNSET"); err == nil || !strings.Contains(err.Error(), "$SKERRY_UNSET is not set") {
		t.Errorf("with an unset variable: %v", err)
	}
}

func TestScratchKeepsWorkspacesThatWereNotHandedOver(t *testing.T) {
	parent := t.TempDir()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	pilot := func(handedOver bool) string {
		s, err := (Job{}).NewScratch(parent)
		check(err)
		_, err = s.WriteConfig("text")
		check(err)
		check(os.MkdirAll(s.DataDir()+"/workspaces/ws_1", 0o700))
		check(s.Close(handedOver))
		return s.dir.Name()
	}
	unsaved := pilot(false)
	longAgo := time.Now().AddDate(-1, 0, 0)
	check(os.Chtimes(unsaved, longAgo, longAgo))
	for range 2 {
		pilot(true)
		if left, _ := filepath.Glob(parent + "/*/data/workspaces/ws_1"); len(left) != 1 || !strings.HasPrefix(left[0], unsaved) {
			t.Fatalf("left %v, want only %s", left, unsaved)
		}
	}
	check(os.Remove(unsaved + "/data/workspaces/ws_1"))
	pilot(true)
	check(os.Remove(parent))
}
