package supervisor

import (
	"os"
	"testing"
)

// Old bubblewrap leaves descriptors of host directories open, and a working
// directory can be a link to one.
func TestI7WorkingDirectoryIsInsideTheSandbox(t *testing.T) {
	f, outside := newFixture(t, "true"), t.TempDir()
	if err := os.Chmod(outside, 0o755); err != nil {
		t.Fatal(err)
	}
	f.spec.Files = append(f.spec.Files, FileArg{Name: "outside", Path: outside})
	options := f.spec.Files[0].Args
	options[len(options)-1] = "{path:outside}"
	if e := f.run(t); e.Kind != KindStartFailed || e.Detail != "permission denied: chdir" {
		t.Errorf("got %+v", e)
	}
}
