//go:build vm

package supervisor

import (
	"os"
	"testing"

	"skerry.internal/sandbox/diskquota"
	"skerry.internal/sandbox/sandboxtest"
)

// Where the file system refuses the write, the failed command's verdict says why.
func TestQuotaOfTheFileSystem(t *testing.T) {
	for _, kind := range []string{"ext4", "xfs"} {
		t.Run(kind, func(t *testing.T) {
			f := newFixture(t, "sh", "-c", "head -c 20M /dev/zero > big")
			f.workspace = sandboxtest.ProjectQuotaFS(t, kind)
			f.spec.Files[1].Path = f.workspace
			f.spec.Quota = &Quota{Dir: f.workspace, Bytes: 8 << 20}
			if err := os.Chown(f.workspace, testUID, testGID); err != nil {
				t.Fatal(err)
			}
			if err := diskquota.SetProject(f.workspace, 7, diskquota.Limits{Bytes: 8 << 20}); err != nil {
				t.Fatal(err)
			}
			e := f.run(t)
			if e.Kind != KindQuotaExceeded || e.Limit != "workspace_bytes" || code(e) == 0 {
				t.Errorf("got %+v", e)
			}
		})
	}
}
