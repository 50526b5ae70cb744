package pools

import (
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestRecipeOutlivesItsPilot(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	c, ann := s.Agent("ann")
	want := func(text string, args ...string) string {
		t.Helper()
		out := s.CommandAs(ann, args...)
		if !strings.Contains(out, text) {
			t.Fatalf("skerry %v: no %q in:\n%s", args, text, out)
		}
		return out
	}
	first := s.Pilot("cpu", "")
	c.Sh(t, "echo 3 > data")
	c.Sh(t, "nl data > early; nl data > late")
	want("private", "artifact", "declare", "early")
	s.Retire(first)

	id := regexp.MustCompile(`rerun-\w+`).FindString(want("--delete", "artifact", "rerun", "early", "--wait", "0s"))
	s.AwaitDemand("cpu", 1, 1)
	second := s.Pilot("cpu", "")
	want("on "+second+": the bytes are the same", "artifact", "rerun", "--id", id)

	// This pilot has the workspace, but not the record of the command.
	c.Sh(t, "rm data")
	want("private", "artifact", "declare", "late")
	want("the bytes are the same", "artifact", "rerun", "late")
	want("the bytes are the same\ncompared: late\nchecked: from the sources; steps: 2, commands run: 2\nnot fixed", "artifact", "rerun", "late", "--from-sources")
	want("reused: data", "artifact", "rerun", "late", "--from-sources", "--skip", "1")
}
