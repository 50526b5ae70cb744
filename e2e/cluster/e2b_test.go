package cluster

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/e2btest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
)

func TestE2BEpisodesThroughKills(t *testing.T) {
	b := up(t, "--runners", "2")
	l := e2btest.Start(t, cmp.Or(os.Getenv("SKERRY_BIN"), "../../bin"), "SKERRY_ENDPOINT="+strings.Join(*b.live.Load(), ","), "SKERRY_CA_FILE="+b.CAFile)
	h := &e2btest.Harness{URL: l.URL, Key: b.newAgent("harness"), Template: "base"}
	episodes, parallel := 24, 6
	if suitetest.Long() {
		episodes, parallel = 200, 16
	}
	done := make(chan error, 1)
	go func() { done <- e2btest.Each(episodes, parallel, h.Episode) }()
	faults := []func(){l.Restart, func() { b.run("kill", b.awaitLeader()) }, func() { b.run("kill", "r1"); b.run("start", "r1") }, l.Restart}
	for i, fault := range faults {
		waittest.Until(b.t, "progress", func() bool {
			return len(done) > 0 || h.Progress.Load() >= int64((i+1)*episodes*e2btest.Commands/(2*len(faults)))
		})
		fault()
	}
	if err := <-done; err != nil || h.Broken.Load() == 0 {
		t.Errorf("with %d broken connections: %v", h.Broken.Load(), err)
	}
	for _, n := range b.Nodes {
		waittest.Until(b.t, "no instance on "+n.Name, func() bool {
			left, _ := filepath.Glob(filepath.Join(n.Dir, "*", "instances", "*"))
			used, _ := filepath.Glob(filepath.Join(n.Dir, "*", "instances"))
			return len(left) == 0 && (len(used) == 1 || n.Role != "runner")
		})
	}
}
