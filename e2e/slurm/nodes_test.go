//go:build long

package slurm

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const twoNodes = `
SlurmctldHost=localhost(%[1]s.254)
SlurmdSpoolDir=%[2]s/spool/%%n
SlurmdPidFile=%[2]s/%%n.pid
NodeName=node1 NodeAddr=%[1]s.1 CPUs=4 RealMemory=8192 Gres=npu:2
NodeName=node2 NodeAddr=%[1]s.2 CPUs=4 RealMemory=8192 Gres=npu:2
PartitionName=main Nodes=node[1-2] Default=YES PriorityTier=1
PartitionName=urgent Nodes=node[1-2] PriorityTier=2 PreemptMode=OFF
`

// wire connects a new network namespace for each node to a bridge.
const wire = `
ip link add $id type bridge
ip address add $subnet.254/24 dev $id
ip link set $id up
for n in 1 2; do
	mkdir spool/node$n
	ip netns add $id-$n
	ip link add $id-$n master $id up type veth peer name eth0 netns $id-$n
	ip -n $id-$n address add $subnet.$n/24 dev eth0
	ip -n $id-$n link set eth0 up
	ip -n $id-$n link set lo up
done`

// newTwoNodeCluster has the nodes node1 and node2, at the addresses 1 and 2 of its subnet.
// The controller and the coordinator are at 254.
func newTwoNodeCluster(t *testing.T, moreConf string) (c *cluster, subnet string) {
	c = configureCluster(t, moreConf)
	id, subnet := fmt.Sprint("site", c.uid), fmt.Sprint("10.0.", c.uid-firstUID)
	conf, err := os.ReadFile(c.dir + "/slurm.conf")
	c.check(err)
	single := regexp.MustCompile(`(?m)^(SlurmctldHost|CommunicationParameters|SlurmdSpoolDir|SlurmdPidFile|NodeName|PartitionName)=.*\n`)
	c.write(c.dir+"/slurm.conf", single.ReplaceAllString(string(conf), "")+fmt.Sprintf(twoNodes, subnet, c.dir))
	c.root("id=" + id + " subnet=" + subnet + wire)
	node := func(n string) string {
		return "nsenter --net=/run/netns/" + id + "-" + n + " slurmd -D -N node" + n
	}
	c.address, c.slurmd = subnet+".254", node("1")
	c.boot()
	c.start("slurmd2", c.rootCommand("exec "+node("2")))
	c.await("sinfo --noheader --format=%T%D | grep -x idle2")
	return c, subnet
}

func newTwoNodeSite(t *testing.T, moreConf string) (s *site, subnet string) {
	c, subnet := newTwoNodeCluster(t, moreConf)
	s = siteOf(c)
	s.topKeys = "coordinators: [" + strings.Replace(s.api.Endpoint, "127.0.0.1", c.address, 1) + "]\n"
	s.write(s.home+"/pilot.yaml", "npu: {drivers: [fake], fake: 2}\nenvironments: {offline: true}\nnetwork: {policies: {fabric: {host: true, public: true}}}\n")
	return s, subnet
}

// group waits until the pool has one job whose two pilots are up. The first is on node1.
func (s *site) group() (first, second *skerryv1.Pilot) {
	s.t.Helper()
	pilots := s.untilPool("two pilots that are up", func(pool *skerryv1.Pool) bool {
		up := 0
		for _, p := range pool.Pilots {
			if p.State == skerryv1.PilotUp && p.Job.GetState() == "RUNNING" {
				up++
			}
		}
		return up == 2
	}).Pilots
	if first, second = pilots[0], pilots[1]; first.Name != first.Group {
		first, second = second, first
	}
	if len(pilots) != 2 || second.Group != first.Name || second.Job.Id != first.Job.Id {
		s.t.Fatalf("the pilots are %v", pilots)
	}
	return first, second
}
