//go:build long

package cluster

import (
	"os"
	"regexp"
	"testing"

	"skerry.internal/internal/suitetest"
)

// The script comes from the manual.
func TestGangWithRay(t *testing.T) {
	const bin = testTools + "/ray/bin"
	_, err := os.Stat(bin + "/ray")
	suitetest.Require(t, "Ray (deploy/scripts/setup.sh long)", err)
	page, err := os.ReadFile("../../docs/multi-node.md")
	noError(t, err)
	script := regexp.MustCompile("```sh\n([^`]*ray start[^`]*)```").FindSubmatch(page)
	if script == nil {
		t.Fatal("docs/multi-node.md has no script for Ray")
	}
	u := upForGangs(t, 1).newUser(t, "ray")
	u.put("driver.py")
	out := u.skerry(gangArgs(3, "PATH="+bin+":$PATH\n"+string(script[1]), "--npu", "1", "--env", "RAY_USAGE_STATS_ENABLED=0")...)
	u.wantAll(out, "[rank 0] ranks [0, 1, 2]\n")
	u.awaitFreeChips(threeRunners...)
}
