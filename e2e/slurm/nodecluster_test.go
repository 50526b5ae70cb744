//go:build long || bench

package slurm

import (
	"fmt"
	"os"
	"regexp"
	"testing"
)

const severalNodes = `
SlurmctldHost=localhost(%[1]s.254)
SlurmdSpoolDir=%[2]s/spool/%%n
SlurmdPidFile=%[2]s/%%n.pid
NodeName=node[1-%[3]d] NodeAddr=%[1]s.[1-%[3]d] CPUs=4 RealMemory=8192 Gres=npu:2
PartitionName=main Nodes=node[1-%[3]d] Default=YES PriorityTier=1
PartitionName=urgent Nodes=node[1-%[3]d] PriorityTier=2 PreemptMode=OFF
`

// wire connects a new network namespace for each node to a bridge.
const wire = `
ip link add $id type bridge
ip address add $subnet.254/24 dev $id
ip link set $id up
for n in $(seq $nodes); do
	mkdir spool/node$n
	ip netns add $id-$n
	ip link add $id-$n master $id up type veth peer name eth0 netns $id-$n
	ip -n $id-$n address add $subnet.$n/24 dev eth0
	ip -n $id-$n link set eth0 up
	ip -n $id-$n link set lo up
done`

// newNodeCluster has the nodes node1, node2 and so on, at the addresses 1, 2 and so on of its subnet.
// The controller and the coordinator are at 254.
func newNodeCluster(t *testing.T, nodes int, moreConf string) (c *cluster, subnet string) {
	c = configureCluster(t, moreConf)
	id, subnet := fmt.Sprint("site", c.uid), fmt.Sprint("10.0.", c.uid-firstUID)
	conf, err := os.ReadFile(c.dir + "/slurm.conf")
	c.check(err)
	single := regexp.MustCompile(`(?m)^(SlurmctldHost|CommunicationParameters|SlurmdSpoolDir|SlurmdPidFile|NodeName|PartitionName)=.*\n`)
	c.write(c.dir+"/slurm.conf", single.ReplaceAllString(string(conf), "")+fmt.Sprintf(severalNodes, subnet, c.dir, nodes))
	c.root(fmt.Sprintf("id=%s subnet=%s nodes=%d%s", id, subnet, nodes, wire))
	slurmd := func(n int) string {
		return fmt.Sprintf("nsenter --net=/run/netns/%[1]s-%[2]d slurmd -D -N node%[2]d", id, n)
	}
	c.address, c.slurmd = subnet+".254", slurmd(1)
	c.boot()
	for n := 2; n <= nodes; n++ {
		c.start(fmt.Sprint("slurmd", n), c.rootCommand("exec "+slurmd(n)))
	}
	c.await(fmt.Sprintf("sinfo --noheader --format=%%T%%D | grep -x idle%d", nodes))
	return c, subnet
}
