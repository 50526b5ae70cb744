package compat

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/releasetest"
	"skerry.internal/internal/testkit/imagetest"
)

func TestAReleasedRunnerRunsTheCurrentListenersContainers(t *testing.T) {
	t.Parallel()
	const firstWithDocker = 3
	current := currentBinaries(t)
	c := newCluster(t, current, nil)
	token := c.skerry(c.admin, "cluster", "join-token", "--runner")
	c.bin = releasetest.Binaries(t, repository, lines(readFile(t, "testdata/releases"))[firstWithDocker])
	c.join("old", token, "")
	c.bin = current
	agent := c.skerry(c.admin, "token", "create", "--agent", "ann")
	c.abandonOnFailure("ann")
	c.skerry(agent, "image", "load", "--runner", "old", "--name", "box", imagetest.Bash(t).ArchiveFile(t, "box"))
	docker := c.listenForDockerOn(t, agent, "old")
	for _, options := range []string{`{}`, `{"ReadonlyRootfs": true, "CapDrop": ["ALL"], "GroupAdd": ["7"], "CpuShares": 512, "Ulimits": [{"Name": "core"}]}`} {
		docker.call("POST /containers/create?name=one", `{"Image": "box", "Cmd": ["sleep", "1000"], "HostConfig": `+options+`}`)
		docker.call("POST /containers/one/start", "")
		docker.prints("one", "echo $LANG", "C.UTF-8\n")
		docker.call("DELETE /containers/one?force=1", "")
	}
	docker.call("POST /containers/create?name=bound", `{"Image": "box", "Cmd": ["true"], "HostConfig": {"Binds": ["`+t.TempDir()+`:/out"]}}`)
	if _, text := docker.request("POST /containers/bound/start", ""); !strings.Contains(text, "too old") {
		t.Errorf("a start with a bind: %s", text)
	}
	docker.stop()
}
