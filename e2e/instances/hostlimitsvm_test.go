//go:build vm

package instances

import (
	"sync"
	"testing"

	"github.com/prometheus/procfs"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestFiveHundredContainersWithinDefaultLimits(t *testing.T) {
	const containers, workers, softLimit = 500, 2, 16384
	d := devtest.NewSingleIDDev(t, nil)
	m := d.Machines(t, d.Ready.Token)
	spec := &skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t)), Main: &skerryv1.MainProcess{Cmd: []string{"sleep", "10000"}}}
	all := make([]devtest.Machine, containers)
	var starting sync.WaitGroup
	for first := range workers {
		starting.Go(func() {
			for i := first; i < containers && !t.Failed(); i += workers {
				if all[i] = m.Start(spec); i%50 == 0 {
					t.Logf("container %d runs", i)
				}
			}
		})
	}
	if starting.Wait(); t.Failed() {
		return
	}
	// The writer ends before anything reads, which needs a pipe of the default size.
	all[0].Prints("mkfifo /p && exec 3<>/p && timeout 60 dd if=/dev/zero bs=64k count=1 >&3 2>/dev/null; echo $?", "0\n")
	var threads, running int
	pages := pipePages(func(p procfs.Proc) bool {
		if status, _ := p.NewStatus(); status.UIDs[0] != devtest.OrdinaryUID {
			return false
		}
		stat, _ := p.Stat()
		if threads += stat.NumThreads; stat.Comm == "sleep" {
			running++
		}
		return true
	})
	t.Logf("%d containers have %d pages of pipes and %d threads", running, pages, threads)
	if running != containers || pages < containers || pages > softLimit*3/4 {
		t.Errorf("want %d containers within %d pages", containers, softLimit*3/4)
	}
}
