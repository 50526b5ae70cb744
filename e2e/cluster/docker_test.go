package cluster

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
)

func dockerOn(b *testbed) *dockertest.Listener {
	l := dockertest.Listen(b.t, []string{"SKERRY_ENDPOINT=" + strings.Join(*b.live.Load(), ","), "SKERRY_CA_FILE=" + b.CAFile, "SKERRY_TOKEN=" + b.newAgent("harness")})
	l.Run("docker", "load", "-i", imagetest.Busybox(b.t).ArchiveFile(b.t, "box:1"))
	return l
}

//skerry:test needs=docker
func TestDockerClientsThroughKills(t *testing.T) {
	b := up(t, "--runners", "2")
	l := dockerOn(b)
	script, _ := filepath.Abs("testdata/docker_episodes.py")
	harness := l.Command(t.Context(), dockertest.Python, script, strconv.Itoa(suitetest.Size(4, 16)))
	done := make(chan error, 1)
	go func() {
		out, err := harness.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, out)
		}
		done <- err
	}()
	episodes := func() int {
		ended, _ := filepath.Glob(filepath.Join(l.Dir, "*.done"))
		return len(ended)
	}
	restart := func() { l.Kill(); l.Start() }
	crash := func() { b.run("kill", "r1"); b.run("start", "r1") }
	faults := []func(){restart, func() { b.run("kill", b.awaitLeader()) }}
	faults = append(faults, slices.Repeat([]func(){crash, restart, restart}, suitetest.Size(1, 20))...)
	for _, fault := range append(faults, func() { l.Shell("touch enough") }) {
		before := episodes()
		waittest.Until(b.t, "progress", func() bool { return len(done) > 0 || episodes() >= before+2 })
		fault()
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	l.Expect("echo left $(docker ps -aq).", "left .")
	for _, n := range b.Nodes {
		waittest.Until(b.t, "no instance on "+n.Name, func() bool {
			left, _ := filepath.Glob(filepath.Join(n.Dir, "*", "instances", "*"))
			return len(left) == 0
		})
	}
}

// A service without a volume starts first, and must not take the group to another runner.
//
//skerry:test needs=docker
func TestDockerClientsFindTheirVolumes(t *testing.T) {
	l := dockerOn(up(t, "--runners", "2"))
	l.Expect(`echo 'services:
  first: {image: "box:1", command: sleep 1000}
  db: {image: "box:1", command: cat /v/f, volumes: ["data:/v"], depends_on: [first]}
volumes: {data: {name: $ON, external: true}}' >compose.yaml
		for ON in r1 r2; do
			skerry docker --runner $ON -- docker run -v $ON:/v box:1 sh -c "echo from $ON >/v/f"
			export ON; docker compose -p $ON up -d; docker logs -f $ON-db-1; docker compose -p $ON down
		done`, "from r1\nfrom r2")
}

//skerry:test needs=docker
func TestDockerClientsKeepHostPortsThroughFaults(t *testing.T) {
	b, g := up(t, "--runners", "1"), devtest.StartGateway(t)
	var token struct{ Secret string }
	b.admin("TokenService/CreateToken", map[string]any{"subject": "trainer", "permissions": []string{"host-ports"}}, &token)
	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + strings.Join(*b.live.Load(), ","), "SKERRY_CA_FILE=" + b.CAFile, "SKERRY_TOKEN=" + token.Secret,
		"URL=http://host.docker.internal:" + g.Port}, "--host-port", g.Port)
	l.Run("docker", "load", "-i", imagetest.Busybox(t).ArchiveFile(t, "box:1"))
	l.Shell("docker run -d --name idle box:1 sleep 3000")
	for cause, fault := range map[string]func(){
		ending.Unreachable: func() { b.run("kill", b.awaitLeader()) },
		ending.DaemonDown:  func() { b.run("kill", "r1"); b.run("start", "r1") },
	} {
		// This task hides the failure of its request.
		id := l.Shell(`docker run -d box:1 sh -c "wget -qO- $URL/stream; true"`)
		g.AwaitStreams(t, 1)
		fault()
		l.Expect("fails docker wait "+id+"; docker exec idle wget -qO- $URL", "fault of the cluster ("+cause+")", "hello")
		g.AwaitStreams(t, 0)
	}
}
