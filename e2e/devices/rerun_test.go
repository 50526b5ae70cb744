package devices

import (
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestRerunGetsItsDevices(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "npu: {drivers: [fake], fake: 2}\n", "one", "two")
	a.Node("plain")
	a.Up("plain")
	for _, name := range []string{"one", "two"} {
		a.Eventually("the chips are counted", func() bool { d := a.RunnerNamed(name).Devices; return len(d) > 0 && d[0].Count == 2 })
	}
	c, ann := a.Agent("ann")
	want := func(pattern string, args ...string) string {
		t.Helper()
		out := a.CommandAs(ann, args...)
		if !regexp.MustCompile(pattern).MatchString(out) {
			t.Fatalf("skerry %v: no %s in:\n%s", args, pattern, out)
		}
		return out
	}
	idIn := regexp.MustCompile(`rerun-\w+`).FindString
	want("^$", "sh", "--runner", "plain", "true")
	want("^$", "sh", "--runner", "one", "--npu", "2", "ls /dev | grep fakenpu > f")
	want("private", "artifact", "declare", "--runner", "one", "f")

	const refusal = `the recipe cannot run on "plain": .*no accelerators; choose another runner`
	want("--runner: "+refusal, "artifact", "rerun", "f", "--runner", "plain")
	out := a.CommandAs(ann, "artifact", "rerun", "f", "--runner", "plain", "--wait", "0s")
	a.Eventually("no fork is left", func() bool { return !strings.Contains(a.CommandAs(ann, "agent", "list"), "rerun-") })
	if !regexp.MustCompile(refusal).MatchString(out) {
		a.Head.Kill()
		a.Head.Start()
		for _, name := range []string{"one", "two", "plain"} {
			a.Up(name)
		}
		want("the command did not start: "+refusal, "artifact", "rerun", "--id", idIn(out), "--keep")
		want("^$", "artifact", "rerun", "--id", idIn(out), "--delete")
		want("no rerun", "artifact", "rerun", "--id", idIn(out))
	}

	busy := c.Start(t, "echo up; sleep 1000", &skerryv1.RunOptions{Runner: "one", Npu: 1, Background: true})
	a.Eventually("a chip is held", func() bool { return c.Get(t, busy.Id).Stdout.GetText() != "" })
	id := idIn(want("--delete", "artifact", "rerun", "f", "--wait", "0s"))
	a.Eventually("the rerun waits", func() bool {
		return strings.Contains(a.CommandAs(ann, "artifact", "rerun", "--id", id, "--wait", "0s"), "waits for devices")
	})
	a.Cancel(c, busy.Id)
	want("on one: the bytes are the same\ncommand: .*\ncompared: f\nchecked: one step\nnot fixed: the devices and their driver; the original had 2 x fake", "artifact", "rerun", "--id", id)

	devtest.OperateJSON[skerryv1.CordonRunnerResponse](a, "runner", "cordon", "one")
	want("on two: the bytes are the same", "artifact", "rerun", "f")
}
