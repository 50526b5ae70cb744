package recovery

import (
	"fmt"
	"os/exec"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestSpreadBalancesAgentsAndAvoidsABrokenRunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "b", "c")
	bwrap, err := exec.LookPath("bwrap")
	if err != nil {
		t.Fatal(err)
	}
	a.OnHost("chmod 755 ..; cp " + bwrap + " bwrap")
	a.More = map[string]string{"a": "sandbox: {bwrap: " + a.Dir + "/bwrap}\n"}
	a.Node("a")
	a.Up("a")
	arrive := func(prefix string, n int) map[string]int {
		placed := map[string]int{}
		for i := range n {
			c, _ := a.Agent(fmt.Sprint(prefix, i))
			placed[c.WantOutput(t, "true", nil, "").Runner]++
		}
		return placed
	}
	if placed := arrive("first", 30); min(placed["a"], placed["b"], placed["c"]) < 9 {
		t.Errorf("placed %v, want about 10 each", placed)
	}

	a.OnHost("mv bwrap removed")
	devtest.WantState(t, a.Mover("unlucky").On(t, "a", "true"), "failed", "start_failed")
	a.Eventually("the failure is reported", func() bool { return a.RunnerNamed("a").LaunchProblem != "" })
	if placed := arrive("second", 10); placed["a"] != 0 {
		t.Errorf("placed %v, want none on a", placed)
	}

	a.OnHost("mv removed bwrap")
	a.Eventually("the repair is noticed", func() bool { return a.RunnerNamed("a").LaunchProblem == "" })
	if placed := arrive("third", 1); placed["a"] != 1 {
		t.Errorf("placed %v, want it on a", placed)
	}
}
