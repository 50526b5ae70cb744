package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Each rank counts while the leader and two runners' daemons are killed.
func gangSurvivesRestarts(_ *gangbed, u user) {
	id := u.startGang(3, `echo up; i=0; until [ -e /data/shared/restarted ]; do echo $((i += 1)); sleep 0.05; done; echo "counted $i"`, "--npu", "1")
	u.awaitLine(id, 3, "up")
	for _, node := range []string{u.awaitLeader(), u.status(id).Ranks[1].Runner, "r1"} {
		u.testbed.run("kill", node)
		u.testbed.run("start", node)
		u.awaitLeader()
		var before int
		waittest.Until(u.t, "more output of each rank after the restart of "+node, func() bool {
			out, err := u.command.run("exec", "logs", id)
			if err == nil && before == 0 {
				before = len(out)
			}
			return err == nil && strings.Contains(out[before:], "[rank 0]") && strings.Contains(out[before:], "[rank 1]") && strings.Contains(out[before:], "[rank 2]")
		})
	}
	u.release("restarted")
	u.await(id, skerryv1.StateCompleted)
	lines := map[string][]string{}
	for line := range strings.Lines(u.log(id)) {
		label, text, _ := strings.Cut(strings.TrimSpace(line), "] ")
		lines[label] = append(lines[label], text)
	}
	if len(lines) != 3 {
		u.t.Fatalf("want three labels: %v", lines)
	}
	for label, got := range lines {
		want := []string{"up"}
		for i := 1; i < len(got)-1; i++ {
			want = append(want, fmt.Sprint(i))
		}
		if want = append(want, fmt.Sprint("counted ", len(got)-2)); fmt.Sprint(got) != fmt.Sprint(want) {
			u.t.Errorf("%s] lost or repeated a line: %v", label, got)
		}
	}
}

// r3 has rank 0 of one gang, and another rank of a second one.
func gangsLoseARunner(g *gangbed, u user) {
	other := g.newUser(u.t, "headless")
	earlier := u.await(u.startGang(3, "echo kept >note"), skerryv1.StateCompleted).Ranks
	readCopy := []string{"file", "cat", "note", "--branch", earlier[slices.IndexFunc(earlier, func(r *skerryv1.Rank) bool { return r.Runner == "r3" })].Branch}
	const line = "echo up; sleep 1000"
	id, headless := u.startGang(3, line, "--npu", "1"), other.startGang(3, line, "--npu", "1", "--runner", "r3")
	u.awaitLine(id, 3, "up")
	other.awaitLine(headless, 3, "up")
	u.testbed.run("crash", "r3")
	crashed := time.Now()
	e := u.await(id, skerryv1.StateUnknown)
	g.asAdmin(u.t).awaitFreeChips("r1", "r2")
	u.t.Logf("the other runners' chips were free after %v", time.Since(crashed).Round(time.Second))
	if e.Verdict.Kind != skerryv1.VerdictLost || e.Ranks[e.Verdict.GetRank()].Runner != "r3" {
		u.t.Errorf("the verdict does not name the rank on r3: %v", e)
	}
	u.wantAll(u.refused(readCopy...), "r3")

	u.testbed.run("start", "r3")
	u.awaitRunner("r3", "up")
	u.wantAll(u.skerry(readCopy...), "kept")
	if e := other.status(headless, "--wait", "5m"); !skerryv1.Terminal(e.State) || e.State == skerryv1.StateCompleted || e.Verdict.GetRank() != 0 {
		u.t.Errorf("want a failure of rank 0: %v", e)
	}
	other.awaitFreeChips("r3")
	u.await(u.startGang(3, "true", "--npu", fmt.Sprint(fakeChips)), skerryv1.StateCompleted)
}
