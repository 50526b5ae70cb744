package admin

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

// Sandbox users must be able to pass the data directory, and so can everybody on the
// host: nobody else may read what lies there of agents, tokens and keys.
func TestI7OthersOnTheHostReadNothing(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, "SKERRY_RUNNERD_NPU_DRIVERS=fake", "SKERRY_RUNNERD_NPU_FAKE=1")
	c, _ := d.Agent("anna")
	c.Write(t, "secret", "x")
	c.Sh(t, "umask 0; echo y > open; sleep 0.1")
	data := filepath.Join(d.Dir, "data")
	files := 0
	err := filepath.WalkDir(data, func(path string, e fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = e.Info()
		}
		if os.IsNotExist(err) {
			return nil // of a daemon at work
		}
		if err != nil {
			return err
		}
		public := strings.HasPrefix(path, filepath.Join(data, "runner", "sandbox")) // the sandboxes' empty root
		switch mode := info.Mode(); {
		case e.IsDir() && mode.Perm()&0o001 == 0:
			files++ // all below is out of reach
			return fs.SkipDir
		case e.IsDir() && mode.Perm()&0o004 != 0 && !public && path != data:
			t.Errorf("others can list %s: %s", path, mode)
		case mode.IsRegular():
			if files++; mode.Perm()&0o006 != 0 && !public {
				t.Errorf("others can open %s: %s", path, mode)
			}
		}
		return nil
	})
	if err != nil || files < 8 {
		t.Errorf("%d looked at, %v", files, err)
	}
}
