package compat

import (
	"testing"

	"skerry.internal/e2e/internal/releasetest"
	"skerry.internal/internal/testkit/imagetest"
)

// lastWithArchives is the index of the release whose runners have images, but no layer trees.
const lastWithArchives = 2

func TestAReleasedRunnerSharesImagesWithCurrentOnes(t *testing.T) {
	t.Parallel()
	registry, current, base := imagetest.StartRegistry(t, false), currentBinaries(t), imagetest.Bash(t)
	c := newCluster(t, current, map[string]string{"r1": registry.Config()})
	token := c.skerry(c.admin, "cluster", "join-token", "--runner")
	c.bin = releasetest.Binaries(t, repository, lines(readFile(t, "testdata/releases"))[lastWithArchives])
	c.join("old", token, registry.Config())
	c.bin = current
	agent := c.skerry(c.admin, "token", "create", "--agent", "ann")
	for _, version := range []string{"1", "2"} { // it pulls by itself, also when the tag has moved
		ref := registry.Push(t, "app:1", base.With(t, imagetest.Text("version", 0o644, version)))
		c.skerry(agent, "image", "pull", "--runner", "r1", ref)
		c.expect("^"+version+"$", agent, "sh", "--runner", "old", "--image", ref, "cat /version")
	}
	c.skerry(agent, "image", "load", "--runner", "old", "--name", "archives", base.ArchiveFile(t, "archives"))
	c.expect("^copied$", agent, "sh", "--runner", "r2", "--image", "archives", "echo copied")
	c.skerry(agent, "image", "load", "--runner", "r1", "--name", "trees", base.With(t, imagetest.Text("new", 0o644, "")).ArchiveFile(t, "trees"))
	c.refused("upgrade this one", agent, "sh", "--runner", "old", "--image", "trees", "true")
}
