//go:build long

package cluster

import (
	"fmt"
	"os"
	"regexp"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

func TestGangWithRay(t *testing.T) {
	const bin = testTools + "/ray/bin"
	_, err := os.Stat(bin + "/ray")
	suitetest.Require(t, "Ray (deploy/scripts/setup.sh long)", err)
	testRay(t, upForGangs(t, 1), bin)
}

func TestNewestEngines(t *testing.T) {
	const bin = testTools + "/newest/bin"
	_, err := os.Stat(bin + "/torchrun")
	suitetest.Require(t, "the newest Ray and PyTorch (deploy/scripts/setup.sh newest)", err)
	g := upForGangs(t, 1)
	testRay(t, g, bin)
	t.Run("torchrun", func(t *testing.T) { trainsWith(g.newUser(t, "torchrun"), bin+"/torchrun") })
	// A torchrun that gets SIGTERM kills its workers after 30 s.
	t.Run("grace", func(t *testing.T) { savesWith(g.newUser(t, "grace"), bin, 35*time.Second) })
}

func testRay(t *testing.T, g *gangbed, bin string) {
	t.Run("ray", func(t *testing.T) { runsRay(g.newUser(t, "ray"), bin) })
	// The host uses more memory than a rank may.
	t.Run("ray with a memory limit", func(t *testing.T) {
		const limit = 2 << 30
		used, err := unix.Mmap(-1, 0, limit, unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_POPULATE)
		noError(t, err)
		defer func() { noError(t, unix.Munmap(used)) }()
		runsRay(g.newUser(t, "limited"), bin, "--memory", fmt.Sprint(limit))
	})
}

// runsRay takes the script from the manual. Ray gives its agents 15 s to start, so it fails on an overloaded host.
func runsRay(u user, bin string, flags ...string) {
	page, err := os.ReadFile("../../docs/guides/multi-node.md")
	noError(u.t, err)
	script := regexp.MustCompile("```sh\n([^`]*ray start[^`]*)```").FindSubmatch(page)
	if script == nil {
		u.t.Fatal("docs/guides/multi-node.md has no script for Ray")
	}
	u.put("driver.py")
	u.put("sitecustomize.py")
	setup := "export PYTHONPATH=$PWD PATH=" + bin + `:$PATH
trap 'tail -n 30 /tmp/ray/session_latest/logs/raylet.* >&2' ERR
`
	flags = append(flags, "--npu", "1", "--env", "RAY_USAGE_STATS_ENABLED=0")
	out := u.skerry(gangArgs(3, setup+string(script[1]), flags...)...)
	u.wantAll(out, "[rank 0] ranks [0, 1, 2]\n", "[rank 0] own token accepted\n", "[rank 0] other token refused\n")
	u.awaitFreeChips(threeRunners...)
}
