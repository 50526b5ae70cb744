package compat

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/releasetest"
	"skerry.internal/internal/testkit/waittest"
)

// firstWithCurrentCommands is the index of the first release that knows every command of the Raft log.
// It is the number of releases while none does.
const firstWithCurrentCommands = 7

// firstWithCurrentJournal is the index of the first release with the current schemaVersion of runnerd/journal.
// Its runner must continue with the data of the current one.
const firstWithCurrentJournal = 5

func TestReleasesRefuseNewerData(t *testing.T) {
	t.Parallel()
	for i, release := range lines(readFile(t, "testdata/releases")) {
		t.Run(release[:7], func(t *testing.T) {
			t.Parallel()
			old := releasetest.Binaries(t, repository, release)
			c := newCluster(t, old, nil)
			c.skerry(c.admin, "cluster", "snapshot", c.dir+"/backup") // Raft would fall back to this one
			before, err := filepath.Glob(c.dir + "/c1/snapshots/*")
			if err != nil || i < firstWithCurrentCommands && len(before) == 0 {
				t.Fatalf("the release has the snapshots %q, %v", before, err)
			}
			c.upgrade(currentBinaries(t))
			c.skerry(c.admin, "sh", "--runner", "r1", "echo newer > file")
			if i < firstWithCurrentCommands {
				for _, snapshot := range before { // newer releases also take one when they raise the command version
					waittest.Until(t, "the release's snapshot is removed", func() bool { _, err := os.Stat(snapshot); return err != nil })
				}
			}
			c.stop()
			if i < firstWithCurrentJournal {
				c.refusesToStart(old+"/runnerd", "r1", "start a newer runnerd")
			}
			if i < firstWithCurrentCommands {
				c.refusesToStart(old+"/coordinator", "c1", "install a newer one")
			} else {
				c.bin = old
			}
			c.start("coordinator", "c1")
			c.await(`ws_\w+ +r1`, c.admin, "workspace", "list")
			if i >= firstWithCurrentJournal {
				c.bin = old
				c.awaitRunners(c.launchRunners())
				c.expect("^newer$", c.admin, "sh", "cat file")
			}
			c.upgrade(currentBinaries(t))
			c.expect("^newer$", c.admin, "sh", "cat file")
		})
	}
}

func (c *cluster) refusesToStart(program, name, want string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), waittest.Limit(c.t))
	defer cancel()
	out, err := exec.CommandContext(ctx, program, "--config", filepath.Join(c.dir, name+".yaml")).CombinedOutput()
	if err == nil || ctx.Err() != nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "panic") {
		c.t.Errorf("%s: %v, want a refusal with %q:\n%s", program, err, want, out)
	}
}
