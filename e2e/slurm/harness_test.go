//go:build harness

package slurm

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/harnesstest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/sandbox/sandboxtest"
)

// harnessPool starts empty, and only its storage runner may pull images.
func harnessPool(t *testing.T, images harnesstest.Site) *site {
	s := newSite(t, "")
	s.killStore()
	s.write(s.home+"/images.yaml", images.Registry)
	s.run("cat images.yaml >>store.yaml")
	s.startStore()
	s.write(s.home+"/pilot.yaml", images.Policy)
	s.configure(`cpus: 4, memory: 6G, time_limit: 240, idle_timeout: 1h`)
	s.provision()
	return s
}

func TestHarnessHarborOnAPilot(t *testing.T) {
	sandboxtest.Require(t, errMissing)
	images := harnesstest.NewSite(t)
	s := harnessPool(t, images)
	address := suitetest.FreeAddress(t)
	s.write(s.home+"/e2b.yaml", fmt.Sprintf("listen: %s\nnetwork: %s\nrunner: work\n", address, harnesstest.Network))
	s.start("e2b", s.command("exec skerry e2b --config e2b.yaml"))
	s.await("curl --silent http://" + address)
	tasks, rewards := images.Tasks(t)
	harnesstest.Harbor(t, harnesstest.E2B("http://"+address, s.run("skerry token create --agent ann --network "+harnesstest.Network)), tasks, rewards, 1, "--env", "e2b")
	s.want("ann instance list --json | grep -c in_ || true", "0")
	s.want("ann image list --runner store | grep -c e2b/harbor-", "9") // two tasks have the same Dockerfile
}

// The listener needs no runner and no network policy on a personal cluster.
func TestHarnessHarborAfterUp(t *testing.T) {
	sandboxtest.Require(t, errMissing)
	images, h := harnesstest.NewSite(t), newCluster(t, "").withUp()
	address := regexp.MustCompile(`127[\d.]+:\d+`).FindString
	h.run(h.upLine() + "--registry http://" + address(images.Registry) + " --allow-host " + address(images.Policy))
	h.start("e2b", h.command(`exec skerry e2b -- sh -c 'echo $E2B_API_URL $E2B_API_KEY >variables; exec sleep 10000'`))
	h.await("test -s variables")
	url, key, _ := strings.Cut(h.run("cat variables"), " ")
	tasks, rewards := images.Tasks(t)
	harnesstest.Harbor(t, harnesstest.E2B(url, key), tasks, rewards, 1, "--env", "e2b")
	h.want("skerry down >&2; squeue --noheader", "")
}
