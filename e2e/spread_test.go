package e2e

import (
	"fmt"
	"os/exec"
	"testing"
)

func TestSpreadBalancesAgentsAndAvoidsABrokenRunner(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "b", "c")
	bwrap, err := exec.LookPath("bwrap")
	if err != nil {
		t.Fatal(err)
	}
	a.onHost("chmod 755 ..; cp " + bwrap + " bwrap")
	a.more = map[string]string{"a": "sandbox: {bwrap: " + a.dir + "/bwrap}\n"}
	a.node("a")
	a.up("a")
	arrive := func(prefix string, n int) map[string]int {
		placed := map[string]int{}
		for i := range n {
			c, _ := a.agent(fmt.Sprint(prefix, i))
			placed[c.wantOutput(t, "true", nil, "").Runner]++
		}
		return placed
	}
	if placed := arrive("first", 30); min(placed["a"], placed["b"], placed["c"]) < 9 {
		t.Errorf("placed %v, want about 10 each", placed)
	}

	a.onHost("mv bwrap removed")
	wantState(t, a.mover("unlucky").on(t, "a", "true"), "failed", "start_failed")
	a.eventually("the failure is reported", func() bool { return a.runnerNamed("a").LaunchProblem != "" })
	if placed := arrive("second", 10); placed["a"] != 0 {
		t.Errorf("placed %v, want none on a", placed)
	}

	a.onHost("mv removed bwrap")
	a.eventually("the repair is noticed", func() bool { return a.runnerNamed("a").LaunchProblem == "" })
	if placed := arrive("third", 1); placed["a"] != 1 {
		t.Errorf("placed %v, want it on a", placed)
	}
}
