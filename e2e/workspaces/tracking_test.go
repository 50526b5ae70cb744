package workspaces

import (
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
)

//skerry:test exempt=away: it reads the daemon's counters
func TestI1TrackedCommitsHaveEveryChange(t *testing.T) {
	t.Parallel()
	for _, mode := range suitetest.Sample(t, 1, []string{"auto", "inotify", "off"}) {
		t.Run(mode, func(t *testing.T) {
			d := devtest.New(t, "SKERRY_RUNNERD_STORE_CHANGE_TRACKING="+mode)
			c := d.Admin()
			c.Write(t, "a/b/file", "none")
			for want, command := range map[string]string{
				"link": "mkdir new; ln a/b/file new/link; printf link > new/link; rm -r new",
				// The mapping ends only when the runner kills the leftover process.
				"mmap": `read -r < <(python3 -uc 'import mmap, os, signal
m = mmap.mmap(os.open("a/b/file", os.O_RDWR), 4); m[:] = b"mmap"; print(); signal.pause()' 2>&1)`,
			} {
				e := c.Sh(t, command)
				if got := c.Read(t, "a/b/file"); got != want || !slices.Contains(e.Changes.Modified, "a/b/file") {
					t.Errorf("read %q, want %q after %v", got, want, e)
				}
			}
			metrics := d.Metrics()
			walked := strings.Contains(metrics, "skerry_runner_incremental_snapshots_total 0\n")
			excused := strings.Contains(metrics, `reason="file_system"`) || strings.Contains(metrics, `reason="overflow"`)
			if walked != (mode == "off") && !excused {
				t.Errorf("every snapshot was a full walk: %v", walked)
			}
		})
	}
}
