package admin

import (
	"fmt"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
)

// The steps of docs/operate/cluster.md, with the context that coordinator init wrote.
func TestClusterOutlivesItsFirstMemberAndItsSubnet(t *testing.T) {
	t.Parallel()
	s, first := devtest.NewSetupShell(t), suitetest.FreeAddress(t)
	start := func(name string) (stop func()) {
		return s.Daemon("env SKERRY_COORDINATOR_CLUSTER_STABILIZATION=200ms coordinator --config etc/" + name + ".yaml")
	}
	join := s.Run("coordinator init --advertise " + first + " --cluster-listen " + suitetest.FreeAddress(t) + devtest.HostFlags("c1"))
	stops := []func(){start("c1")}
	s.Await("skerry cluster join-token --coordinator --uses 2 >token")
	for _, name := range []string{"c2", "c3"} {
		s.Run(fmt.Sprintf("coordinator join %s --token-file token --advertise %s --cluster-listen %s%s", first, suitetest.FreeAddress(t), suitetest.FreeAddress(t), devtest.HostFlags(name)))
		stops = append(stops, start(name))
	}
	s.Run(join + devtest.HostFlags("n1"))
	stopRunner := s.Daemon("runnerd --config etc/n1.yaml")
	const healthy = "skerry cluster status | grep 'is healthy and tolerates the loss of 1'"
	s.Await(healthy + " && skerry sh true")

	stops[0]()
	s.Await("skerry sh 'echo kept >file'")
	stops[1]()
	stops[2]()
	stopRunner()
	s.Refused("skerry runner list", "systemctl status coordinator")

	s.Run(`sed -i 's/127\.0\.0\.1:/127.0.1.1:/' etc/*.yaml`)
	stop := start("c1")
	start("c2")
	start("c3")
	s.Daemon("runnerd --config etc/n1.yaml")
	s.Await(healthy)
	s.Await(`test "$(grep -o '127\.0\.1\.1:' c1/coordinators.json | wc -l)" = 3`)
	// The runner's configuration names only c1, from which it must learn the others' new addresses.
	s.Await(`test "$(grep -o '127\.0\.1\.1:' n1/coordinators.json | wc -l)" = 3`)
	stop()
	s.Await("skerry sh 'cat file' | grep -x kept")
}
