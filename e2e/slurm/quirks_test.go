//go:build long

package slurm

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/tooltest"
)

const (
	// tcshProfile leaves a job without PATH, HOME and USER.
	tcshProfile = "module() { echo \"$1\" >>~/loaded.$SLURMD_NODENAME; }\nexec tcsh -l\n"
	twoLines    = " --pool-key 'setup=|\n  module a!\n  module b'"
	withGangs   = " --max-jobs 2 --pool-key max_nodes=2 --runner-key network.policies.fabric.host=true "
	gang        = "skerry sh --wait 1h --nodes 2 --network fabric true"
)

func TestUpWithAProfileThatStartsTcsh(t *testing.T) {
	t.Parallel()
	c, _ := newNodeCluster(t, 2, "")
	h := c.withUp()
	h.write(h.home+"/.bash_profile", tcshProfile)
	for _, setup := range []string{"", twoLines} {
		h.run(h.upLine() + withGangs + "--pool-key 'scratch=$HOME/$USER' --advertise " + c.address + setup)
		h.want("skerry sh --wait 1h 'echo ran'", "ran")
		h.run("skerry down; rm -f loaded.*; skerry up; " + gang + "; skerry down")
	}
	h.want("cat loaded.node[12]", "a!\nb\na!\nb")
	h.want("salloc --quiet --time=20 skerry up --slurm -- skerry sh --wait 1h 'echo ran'", "ran")
}

// It is not parallel, because it rewrites the list of users.
func TestUpOverSSHToTcsh(t *testing.T) {
	tooltest.Require(t, "tcsh")
	login, laptop := newCluster(t, "").withUp(), newHost(t).withUp()
	users, err := os.ReadFile("/run/passwd")
	login.check(err)
	login.write("/run/passwd", strings.Replace(string(users), login.home+":/bin/bash", login.home+":/bin/tcsh", 1))
	allowSSH(laptop, login)
	laptop.contains("ssh login 'echo $version'", "tcsh")
	login.write(login.home+"/.bash_profile", "export SLURM_CONF="+login.dir+"/slurm.conf\n"+tcshProfile)
	laptop.run(login.upLine() + "--ssh login" + twoLines)
	laptop.want("skerry sh --wait 1h 'echo ran'; skerry down >&2", "ran")
	login.want("cat loaded.node1", "a!\nb")
}

func TestUpOnALoginNodeWhoseNameIsUnreachable(t *testing.T) {
	t.Parallel()
	c, _ := newNodeCluster(t, 2, "")
	h, outer := c.withUp(), fmt.Sprint("10.1.", c.uid-firstUID, ".1")
	h.root(fmt.Sprint("ip address add ", outer, "/32 dev site", c.uid)) // the nodes have no route to it
	onLogin := func(line string) {
		cmd := h.onOtherNode(line)
		last := len(cmd.Args) - 1
		cmd.Args[last] = strings.Replace(cmd.Args[last], "127.0.0.2", outer, 1)
		h.output(cmd)
	}
	onLogin(h.upLine() + withGangs + "; " + gang + "; skerry down")

	// An address that the user chose has no alternatives.
	onLogin("skerry up --advertise " + outer)
	h.start("client", h.command("exec skerry sh --wait 1h 'echo ran' >out 2>&1"))
	h.await("grep 'START_FAILED.*--advertise.*network is unreachable' out")
	onLogin("skerry up --advertise " + c.address)
	h.await("grep -x ran out")
	onLogin("skerry down")
}

func TestUpAcceptsWhatSbatchAccepts(t *testing.T) {
	t.Parallel()
	c := configureCluster(t, "PartitionName=lean Nodes=node1 MaxMemPerCPU=1000")
	c.root("sed -i 's/CPUs=4 RealMemory=8192/CPUs=16 Sockets=1 CoresPerSocket=16 CoreSpecCount=2 RealMemory=64000 MemSpecLimit=16000/' slurm.conf")
	c.boot()
	h := c.withUp()
	up := h.upLine() + "--gres npu:2 "
	h.contains(up, "--partition main --gres npu:2 --cpus 14 --mem 42GiB --time 4h")
	h.want("skerry sh --wait 1h --npu 2 'echo ran'; skerry down >&2", "ran")
	h.contains(up+"--pool lean --partition lean | grep 'pool lean'", "--cpus 14 --mem 12GiB")

	h.root("scontrol update partition=main state=inactive; scontrol update node=node1 state=drain reason=maintenance")
	h.contains(up+"--pool later | grep 'pool later'", "--partition urgent --gres npu:2 --cpus 14 --mem 42GiB --time 4h")
	h.contains("skerry up --pool later --time 1-0 --mem 8g | grep 'pool later'", "--mem 8GiB --time 24h")
	h.refused("skerry up --pool later --cpus 99", "--cpus")
	h.refused("skerry up --pool later --partition main", "lists as up")
	h.want("squeue --noheader; skerry down >&2", "")
}

func TestAPilotAvoidsANoexecScratch(t *testing.T) {
	t.Parallel()
	h := newCluster(t, "").withUp()
	h.root("mkdir hardened; mount -t tmpfs -o noexec none hardened")
	t.Cleanup(func() { h.root("umount --lazy hardened") })
	h.run("skerry up --slurm --pool-key 'setup=export TMPDIR=$HOME/scratch SLURM_TMPDIR=" + h.dir + "/hardened'")
	h.want("skerry sh --wait 1h 'echo echo ran >script; chmod +x script; ./script'; skerry down >&2", "ran")
	h.run("skerry up --pool-key scratch=" + h.dir + "/hardened; skerry sh --wait 1h true; skerry down")
	h.contains("cat "+upDir+"/pools.state/*/*.log", "scratch is mounted noexec")
}

func TestUpWarnsInsideSrun(t *testing.T) {
	t.Parallel()
	h := newCluster(t, "").withUp()
	const up = " sh -c 'skerry up --slurm && skerry down' >out 2>&1; grep -c 'warning.*-- COMMAND' out || true"
	h.want("srun"+up, "1")
	h.want("salloc"+up, "0")
}
