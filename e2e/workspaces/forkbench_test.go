//go:build bench

package workspaces

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// BenchmarkFork alternates a local fork with cp -a and a sync of the same tree.
func BenchmarkFork(b *testing.B) {
	for _, tree := range [][2]string{
		{"10000x4KiB", "for d in $(seq 100); do mkdir $d; head -c 400K /dev/urandom | split -b 4K - $d/; done"},
		{"4x64MiB", "head -c 256M /dev/urandom | split -b 64M"},
	} {
		b.Run(tree[0], func(b *testing.B) {
			d := devtest.New(b)
			parent, token := d.Agent("parent")
			source, err := filepath.Glob(filepath.Join(d.Dir, "data", "*", "workspaces", parent.Sh(b, tree[1]).Workspace, "tree"))
			if err != nil || len(source) != 1 {
				b.Fatal(source, err)
			}
			syscall.Sync()
			var forking, copying time.Duration
			for i := 0; b.Loop(); i++ {
				start := time.Now()
				d.Fork(token, &skerryv1.ForkAgentRequest{Name: fmt.Sprint("child", i)})
				forking += time.Since(start)
				cp := exec.CommandContext(b.Context(), "sh", "-c", `cp -a "$0" "$1" && sync -f "$1"`, source[0], b.TempDir())
				start = time.Now()
				if out, err := cp.CombinedOutput(); err != nil {
					b.Fatalf("%v: %s", err, out)
				}
				copying += time.Since(start)
			}
			b.ReportMetric(float64(forking.Milliseconds())/float64(b.N), "fork-ms")
			b.ReportMetric(float64(copying.Milliseconds())/float64(b.N), "cp-ms")
			b.Log("budget: no slower than cp")
		})
	}
}
