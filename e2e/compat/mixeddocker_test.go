package compat

import (
	"fmt"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/releasetest"
	"skerry.internal/internal/testkit/imagetest"
)

// firstWithListener is the index of the first release with a Docker listener.
const firstWithListener = 3

// wantNewerCommandsRefused needs the image box and the running container one.
func wantNewerCommandsRefused(t *testing.T, request func(route, body string) (int, string)) {
	t.Helper()
	for route, body := range map[string]string{"GET /images/box/get": "", "GET /containers/one/export": "", "GET /containers/one/changes": "",
		"GET /containers/one/top": "", "POST /containers/one/update": `{"CpuShares": 7}`} {
		if _, text := request(route, body); !strings.Contains(text, "too old") {
			t.Errorf("%s: %s", route, text)
		}
	}
}

func TestAReleasedRunnerRunsTheCurrentListenersContainers(t *testing.T) {
	t.Parallel()
	current := currentBinaries(t)
	c := newCluster(t, current, nil)
	token := c.skerry(c.admin, "cluster", "join-token", "--runner")
	c.bin = releasetest.Binaries(t, repository, lines(readFile(t, "testdata/releases"))[firstWithListener])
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
		wantNewerCommandsRefused(t, docker.request)
		docker.call("DELETE /containers/one?force=1", "")
	}
	docker.call("POST /containers/create?name=bound", `{"Image": "box", "Cmd": ["true"], "HostConfig": {"Binds": ["`+t.TempDir()+`:/out"]}}`)
	if _, text := docker.request("POST /containers/bound/start", ""); !strings.Contains(text, "too old") {
		t.Errorf("a start with a bind: %s", text)
	}
	docker.stop()
}

func TestAReleasedCoordinatorLosesNoOptionOfTheCurrentListener(t *testing.T) {
	t.Parallel()
	current := currentBinaries(t)
	old := releasetest.Binaries(t, repository, lines(readFile(t, "testdata/releases"))[firstWithListener])
	c := newCluster(t, old, map[string]string{"r1": "npu: {drivers: [fake], fake: 1}"})
	agent := c.skerry(c.admin, "token", "create", "--agent", "ann")
	c.abandonOnFailure("ann")
	c.skerry(agent, "image", "load", "--runner", "r1", "--name", "box", imagetest.Bash(t).ArchiveFile(t, "box"))
	c.bin = current
	docker := c.listenForDockerOn(t, agent, "r1")
	docker.call("POST /containers/create?name=one", `{"Image": "box", "Cmd": ["ls", "/dev/fakenpu0"], "HostConfig": {"DeviceRequests": [{"Count": 1}]}}`)
	docker.call("POST /containers/one/start", "")
	if _, text := docker.request("POST /containers/one/wait", ""); !strings.Contains(text, `"StatusCode":0`) {
		t.Errorf("the main process has no chip: %s", text)
	}
	for _, options := range []string{`{"NetworkMode": "host"}`, `{"IpcMode": "host"}`, `{"Devices": [{"PathOnHost": "/dev/davinci0"}]}`, `{"Tmpfs": {"/t": ""}}`} {
		docker.call("DELETE /containers/one?force=1", "")
		docker.call("POST /containers/create?name=one", `{"Image": "box", "Cmd": ["true"], "HostConfig": `+options+`}`)
		if _, text := docker.request("POST /containers/one/start", ""); !strings.Contains(text, "too old") {
			t.Errorf("a start with %s: %s", options, text)
		}
	}
	docker.stop()
}

func TestAReleasedClusterIgnoresNoRestrictionSilently(t *testing.T) {
	t.Parallel()
	current := currentBinaries(t)
	old := releasetest.Binaries(t, repository, lines(readFile(t, "testdata/releases"))[firstWithMounts])
	c := newCluster(t, old, map[string]string{"r1": ""})
	agent := c.skerry(c.admin, "token", "create", "--agent", "ann")
	c.abandonOnFailure("ann")
	c.skerry(agent, "image", "load", "--runner", "r1", "--name", "box", imagetest.Bash(t).ArchiveFile(t, "box"))
	c.bin = current
	docker := c.listenForDockerOn(t, agent, "r1")
	docker.call("POST /containers/create?name=one", `{"Image": "box", "Cmd": ["sleep", "1000"],
		"HostConfig": {"ReadonlyRootfs": true, "PidsLimit": 50, "SecurityOpt": ["no-new-privileges"]}}`)
	docker.call("POST /containers/one/start", "")
	docker.prints("one", "touch /new 2>/dev/null || echo read-only", "read-only\n")
	wantNewerCommandsRefused(t, docker.request)
	docker.call("DELETE /containers/one?force=1", "")
	docker.stop()
	for _, option := range []string{"--pids-limit", "--security-opt no-new-privileges", "Docker's process 1"} {
		if log := fmt.Sprint(docker.cmd.Stderr); !strings.Contains(log, "too old to apply "+option) {
			t.Errorf("the log does not name %s:\n%s", option, log)
		}
	}
}
