//go:build long

package slurm

import "testing"

// A pilot asks for admission with its certificate, and the next one has the grant after a handover.
func TestLeaseOnAPilot(t *testing.T) {
	t.Parallel()
	h := newCluster(t, "").withUp()
	h.run(h.upLine() + " --gres npu:2")
	id := h.run("skerry instance start --lease-npu 2")
	verify := "skerry sh --instance " + id + " 'skerry-lease --wait 2m --npu 2 ls /dev | grep -c fakenpu'"
	h.want(verify, "2")
	h.run("skerry down; skerry up; skerry instance resume " + id)
	h.want(verify, "2")
	h.run("skerry down")
}
