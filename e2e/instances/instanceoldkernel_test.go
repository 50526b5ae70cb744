//go:build vm

package instances

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The daemon is like a pilot's: an ordinary user with one id, no cgroup and a login node's soft
// limit. On Linux 5.10, RLIMIT_NPROC counts all its threads.
func TestHundredsOfInstancesOnAnOldKernel(t *testing.T) {
	const instances, workers, loginLimit = 200, 4, 4096
	t.Setenv("SKERRY_RUNNERD_LIMITS_PROCESSES", "200")
	d := devtest.NewSingleIDDev(t, []string{"prlimit", fmt.Sprintf("--nproc=%d:", loginLimit)})
	m := d.Machines(t, d.Ready.Token)
	spec := &skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t))}
	all := make([]devtest.Machine, instances)
	var running sync.WaitGroup
	for first := range workers {
		running.Go(func() {
			for i := first; i < instances && !t.Failed(); i += workers {
				all[i] = m.Start(spec)
				all[i].Prints("for i in 1 2 3 4 5 6 7 8; do sleep 10000 & done", "")
				if i%20 == 0 {
					t.Logf("instance %d runs", i)
				}
			}
		})
	}
	running.Wait()
	if t.Failed() {
		return
	}
	out, err := exec.CommandContext(t.Context(), "sh", "-c", fmt.Sprintf("cat /proc/[0-9]*/task/*/status | grep -c '^Uid:.%d'", devtest.OrdinaryUID)).Output()
	var threads int
	if _, _ = fmt.Sscan(string(out), &threads); threads <= loginLimit {
		t.Errorf("the user has only %d threads: %v", threads, err)
	}
	t.Logf("%d instances have %d threads", instances, threads)

	c := m.Client()
	bomb := c.Wait(t, c.Start(t, "while :; do sleep 10000 & done", all[0].Options()).Id)
	if v := bomb.Verdict; v.Kind != skerryv1.VerdictQuotaExceeded || !strings.Contains(v.Detail, "200 processes") {
		t.Errorf("a command over its limit: %v", bomb)
	}
	// The verdict waits only 2 s for the kill.
	all[0].Prints("for i in $(seq 60); do [ $(pidof sleep | wc -w) -gt 8 ] || break; sleep 1; done; pidof sleep | wc -w", "8\n")
	c.Prints(t, nil, "echo plain | cat", "plain\n")
}
