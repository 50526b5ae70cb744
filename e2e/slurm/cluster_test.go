package slurm

import (
	"net"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
	"skerry.internal/sandbox/sandboxtest"
)

// The node has more CPUs than the machine, and jobs are tracked by process group, which
// misses supervisors. A pilot must therefore confine itself and clean up.
const slurmConf = `
ClusterName=test
SlurmctldHost=localhost(127.0.0.1)
SlurmctldPort=CONTROLLER_PORT
SlurmdPort=NODE_PORT
CommunicationParameters=NoCtldInAddrAny,NoInAddrAny
SlurmUser=root
AuthType=auth/munge
AuthInfo=socket=DIR/munge.socket
StateSaveLocation=DIR/state
SlurmdSpoolDir=DIR/spool
SlurmctldPidFile=DIR/slurmctld.pid
SlurmdPidFile=DIR/slurmd.pid
MailProg=/bin/true
MpiDefault=none
ProctrackType=proctrack/pgid
TaskPlugin=task/none
TaskProlog=DIR/prolog
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
DefMemPerCPU=512
SchedulerParameters=batch_sched_delay=0,sched_interval=1,sched_min_interval=0
SlurmdParameters=config_overrides
PreemptType=preempt/partition_prio
PreemptMode=CANCEL
KillWait=120
MessageTimeout=60
BatchStartTimeout=120
GetEnvTimeout=60
ReturnToService=2
GresTypes=npu
NodeName=node1 NodeHostname=localhost NodeAddr=127.0.0.1 CPUs=4 RealMemory=8192 Gres=npu:2
PartitionName=main Nodes=node1 Default=YES PriorityTier=1
PartitionName=urgent Nodes=node1 PriorityTier=2 PreemptMode=OFF
`

// prolog names a job's devices, as a site with NPUs does.
const prolog = `#!/bin/sh
/usr/bin/scontrol --details show job "$SLURM_JOB_ID" | /bin/sed -n 's/.*(IDX:\([0-9,-]*\)).*/export FAKE_VISIBLE_DEVICES=\1/p'
`

// cluster is a Slurm cluster of one node.
type cluster struct {
	*host
	// slurmd is the node's command line, and address is where it reaches the login node.
	slurmd, address          string
	killController, killNode func()
}

func newCluster(t *testing.T, moreConf string) *cluster {
	c := configureCluster(t, moreConf)
	c.boot()
	return c
}

func configureCluster(t *testing.T, moreConf string) *cluster {
	tooltest.Require(t, "slurm")
	sandboxtest.Require(t, errMissing)
	c := &cluster{host: newHost(t), slurmd: "slurmd -D -N node1", address: "127.0.0.1"}
	port := func() string {
		_, port, _ := net.SplitHostPort(suitetest.FreeAddress(t))
		return port
	}
	c.write(c.dir+"/slurm.conf", strings.NewReplacer("CONTROLLER_PORT", port(), "NODE_PORT", port(), "DIR", c.dir).Replace(slurmConf)+moreConf+"\n")
	c.write(c.dir+"/gres.conf", "Name=npu File="+c.dir+"/npu[0-1]\n")
	c.write(c.dir+"/prolog", prolog)
	c.root("mkdir state spool; mknod npu0 c 1 3; mknod npu1 c 1 5; umask 077; head -c 128 /dev/urandom >munge.key")
	return c
}

func (c *cluster) boot() {
	c.start("munged", c.rootCommand(`exec munged --foreground --socket="$PWD/munge.socket" --key-file=munge.key --pid-file="$PWD/munge.pid" --seed-file="$PWD/munge.seed"`))
	c.await("munge --no-input --socket=" + c.dir + "/munge.socket")
	c.startController()
	c.startNode()
}

func (c *cluster) startController() {
	c.killController = c.start("slurmctld", c.rootCommand("exec slurmctld -D"))
	c.await("scontrol ping | grep UP")
}

func (c *cluster) startNode() {
	c.killNode = c.start("slurmd", c.rootCommand("exec "+c.slurmd))
	c.await("sinfo --noheader --format=%T | grep -x idle")
}

// occupy starts a job that is not a pilot, and returns its id once it runs.
func (c *cluster) occupy(options string) string {
	id := c.run("sbatch --parsable --output=/dev/null --wrap='exec sleep 1000' " + options)
	c.await("squeue --noheader --format=%T --jobs=" + id + " | grep RUNNING")
	return id
}
