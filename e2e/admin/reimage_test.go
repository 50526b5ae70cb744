package admin

import (
	"fmt"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
)

func TestAReimagedCoordinatorRejoinsByThePrintedCommands(t *testing.T) {
	t.Parallel()
	s, first, second := devtest.NewSetupShell(t), suitetest.FreeAddress(t), suitetest.FreeAddress(t)
	start := func(name string) (stop func()) {
		return s.Daemon("env SKERRY_COORDINATOR_CLUSTER_STABILIZATION=200ms coordinator --config etc/" + name + ".yaml")
	}
	create := "coordinator init --advertise " + first + " --cluster-listen " + suitetest.FreeAddress(t) + devtest.HostFlags("c1")
	s.Run(create)
	stop := start("c1")
	s.Await("skerry cluster join-token --coordinator --uses 2 >token")
	for name, api := range map[string]string{"c2": second, "c3": suitetest.FreeAddress(t)} {
		s.Run(fmt.Sprintf("coordinator join %s --token-file token --advertise %s --cluster-listen %s%s", first, api, suitetest.FreeAddress(t), devtest.HostFlags(name)))
		start(name)
	}
	const healthy = "skerry cluster status | grep 'is healthy and tolerates the loss of 1'"
	s.Await(healthy)
	s.Run("coordinator admin-token --data-dir c2 >admin.token")
	admin := "export SKERRY_TOKEN=$(cat admin.token) SKERRY_CA_FILE=etc/cluster-ca.crt SKERRY_ENDPOINT=https://" + first + ",https://" + second + "; "

	stop()
	s.Run("rm -r c1")
	s.Refused(create, "cluster already exists")
	s.Refused("SKERRY_COORDINATOR_CLUSTER_BOOTSTRAP=true coordinator --config etc/c1.yaml", "skerry cluster remove c1")
	s.Await(admin + "skerry cluster remove c1")
	s.Run(admin + "skerry cluster join-token --coordinator --name c1 >join.token")
	s.Run("coordinator join " + second + " --token-file join.token" + devtest.HostFlags("c1"))
	s.Daemon("env SKERRY_COORDINATOR_CLUSTER_BOOTSTRAP=true coordinator --config etc/c1.yaml")
	s.Await(admin + healthy)
}
