package cluster

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/imagetest"
	"skerry.internal/internal/suitetest"
)

func TestDockerClientsThroughKills(t *testing.T) {
	b := up(t, "--runners", "2")
	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + strings.Join(*b.live.Load(), ","), "SKERRY_CA_FILE=" + b.CAFile, "SKERRY_TOKEN=" + b.newAgent("harness")})
	l.Run("docker", "load", "-i", imagetest.Busybox(t).ArchiveFile(t, "box:1"))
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
	faults := []func(){restart, func() { b.run("kill", b.awaitLeader()) }, func() { b.run("kill", "r1"); b.run("start", "r1") }}
	faults = append(faults, slices.Repeat([]func(){restart}, suitetest.Size(2, 40))...)
	for _, fault := range append(faults, func() { l.Shell("touch enough") }) {
		before := episodes()
		b.until("progress", func() bool { return len(done) > 0 || episodes() >= before+2 })
		fault()
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	l.Expect("echo left $(docker ps -aq).", "left .")
	for _, n := range b.Nodes {
		b.until("no instance on "+n.Name, func() bool {
			left, _ := filepath.Glob(filepath.Join(n.Dir, "*", "instances", "*"))
			return len(left) == 0
		})
	}
}
