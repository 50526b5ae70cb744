//go:build bench

package slurm

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"
)

// Each round has a new cluster, whose directory and scratch are on a disk.
func TestMeasureUp(t *testing.T) {
	h := newCluster(t, "").withUp()
	dir, err := os.MkdirTemp("/var/tmp", "skerry-bench.")
	h.check(err)
	defer os.RemoveAll(dir)
	h.check(os.Chown(dir, h.uid, h.uid))
	timed := func(line string) time.Duration {
		began := time.Now()
		h.run(line)
		return time.Since(began)
	}
	var peer, up, both, down []time.Duration
	for i := range 7 {
		peer = append(peer, timed("sbatch --wait --output=/dev/null --gres=npu:2 --wrap=true"))
		up = append(up, timed(fmt.Sprintf("%s --gres npu:2 --dir %[2]s/%[3]d --pool-key scratch=%[2]s", h.upLine(), dir, i)))
		both = append(both, up[i]+timed("skerry sh --npu 1 true"))
		down = append(down, timed("skerry down"))
	}
	t.Logf("p50: sbatch --wait %v; skerry up %v, with the first command %v (at most %v); skerry down %v",
		median(peer), median(up), median(both), slices.Max(both), median(down))
	if extra := median(both) - median(peer); extra > 5*time.Second {
		t.Errorf("%v longer than sbatch, and the target is 5 s", extra)
	}
}
