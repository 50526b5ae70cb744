//go:build long

package slurm

import (
	"strings"
	"testing"
)

func TestCheckProvesAPool(t *testing.T) {
	s, _ := newTwoNodeSite(t, "")
	s.configure("time_limit: 30m, cpus: 2, memory: 2G, gres: 'npu:2', max_nodes: 2, projects: [bio]")
	s.provision()
	if out, err := s.command("ann sh true").CombinedOutput(); err == nil || !strings.Contains(string(out), "pools.work.projects") {
		t.Errorf("an agent of another project: %v\n%s", err, out)
	}
	out, err := s.command("skerry check").CombinedOutput()
	if t.Logf("%s", out); err != nil || !strings.Contains(string(out), "11 passed, 0 failed, 0 not run, 0 skipped") {
		t.Fatalf("not every check passed: %v", err)
	}
	s.await(`[ -z "$(squeue --noheader)" ]`)
}
