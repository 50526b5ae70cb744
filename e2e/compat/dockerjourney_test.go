package compat

import (
	"testing"

	"skerry.internal/internal/testkit/imagetest"
)

// The tests in e2e/docker need Docker's clients. This journey needs only the current programs.
//
//skerry:test quick
func TestDockerContainerLifecycle(t *testing.T) {
	t.Parallel()
	c := newCluster(t, currentBinaries(t), nil)
	agent := c.skerry(c.admin, "token", "create", "--agent", "ann")
	c.abandonOnFailure("ann")
	c.skerry(agent, "image", "load", "--runner", "r1", "--name", "box", imagetest.Bash(t).ArchiveFile(t, "box"))
	docker := c.listenForDocker(t, agent)
	docker.call("POST /containers/create?name=one", `{"Image": "box", "Env": ["WORD=hello"], "Cmd": ["sh", "-c", "echo $WORD; exit 3"]}`)
	docker.call("POST /containers/one/start", "")
	if code := docker.wait("one"); code != 3 {
		t.Errorf("exit code %d, want 3", code)
	}
	if logs := docker.logs("one"); logs != "hello\n" {
		t.Errorf("logs: %q", logs)
	}
	docker.call("DELETE /containers/one", "")
}
