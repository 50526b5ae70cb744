package ondemand

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
)

//skerry:test needs=docker
func TestDockerStartsWaitForTheRunnerThatHasTheWholeImage(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	s.startCold(borrower)
	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + s.Ready.Endpoint, "SKERRY_TOKEN=" + s.ann.Token})
	s.Crash(lender)

	var out devtest.Output
	run := l.Command(t.Context(), "docker", "run", "app", "echo", "ran")
	run.Stdout, run.Stderr = &out, &out
	result := make(chan error, 1)
	go func() { result <- run.Run() }()
	s.Eventually("the start waits, or has ended", func() bool {
		return len(result) > 0 || strings.Contains(l.Log.String(), "which is not connected")
	})
	s.Nodes[lender].Start()
	if err := <-result; err != nil || out.String() != "ran\n" {
		t.Errorf("%v: %s", err, out.String())
	}
}
