//go:build long

package slurm

import "testing"

func TestUpEndsThePauseAfterFailedStarts(t *testing.T) {
	t.Parallel()
	h := newCluster(t, "").withUp()
	h.run(h.upLine() + "--pool-key 'setup=cat ~/driver'; echo 'interval: 300ms' >>" + upDir + "/pools.yaml; skerry up")
	h.start("client", h.command("exec skerry sh --wait 1h 'echo ran' >out 2>&1"))
	h.await("grep 'driver: No such file.*3 attempts.*run skerry up' out")
	h.want("squeue --noheader --states=all | wc -l", "3")
	h.run("touch driver; skerry up")
	h.await("grep -x ran out")
	h.run("skerry down")
}

func TestSlurmFaultOneBadNode(t *testing.T) {
	t.Parallel()
	s, _ := newTwoNodeSite(t, "")
	s.configure(lasting + ", setup: 'test $SLURMD_NODENAME = node2'")
	s.provision()
	s.succeeded(s.run("ann sh --background true"))
	s.want("squeue --noheader --states=all --sort=i --format='%N %T'", "node1 FAILED\nnode2 RUNNING")
}
