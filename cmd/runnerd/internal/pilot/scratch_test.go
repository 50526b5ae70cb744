package pilot

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestScratchSweepsOnlyAbandonedDirectories(t *testing.T) {
	parent := t.TempDir()
	t.Setenv("LOCAL", parent)
	create := func() *Scratch {
		s, err := NewScratch("$LOCAL")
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
	if err := create().Remove(); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(parent + "/*"); len(left) != 1 || left[0] != running.dir.Name() {
		t.Errorf("left %v, want only %s", left, running.dir.Name())
	}
	if err := running.Remove(); err != nil || os.Remove(parent) != nil {
		t.Errorf("the last directory remains: %v", err)
	}
	if _, err := NewScratch(parent + "/$SKERRY_UNSET"); err == nil || !strings.Contains(err.Error(), "$SKERRY_UNSET is not set") {
		t.Errorf("with an unset variable: %v", err)
	}
}
