//go:build bench

package instances

import (
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var idleCount = flag.Int("idle", 1000, "instances in TestMeasureMemory/idle")

// measureOvershoot prints the size at which a process that allocates as fast as it can is killed.
func measureOvershoot(t *testing.T) {
	for _, config := range []string{"", noCgroups} {
		m := inJob(t, 8192, config)
		in := m.Start(&skerryv1.InstanceSpec{Memory: "512M"})
		for _, c := range []struct {
			name, before string
			options      *skerryv1.RunOptions
		}{
			{"a command", "", &skerryv1.RunOptions{Memory: "512M"}},
			{"a command that slept", "sleep 1; ", &skerryv1.RunOptions{Memory: "512M"}},
			{"a command in an instance", "", in.Options()},
		} {
			var sizes []uint64
			for range 11 {
				e := m.Client().Wait(t, m.Client().Start(t, c.before+"exec "+growForever, c.options).Id)
				devtest.WantState(t, e, "failed", "oom_killed")
				sizes = append(sizes, e.Usage.GetMaxRssBytes()>>20)
			}
			slices.Sort(sizes)
			t.Logf("cgroups: %v, %s: median %d MiB, most %d MiB", config == "", c.name, sizes[5], sizes[10])
		}
	}
}

// measureIdle prints the CPU time of an ordinary user's daemon with idle instances. The kernel reports an
// old version, so each init also counts its threads, as it does before Linux 5.14.
func measureIdle(t *testing.T) {
	const settle, span, workers = 45 * time.Second, time.Minute, 4
	for name, memory := range map[string]string{"limited": "512M", "unlimited": ""} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("SKERRY_RUNNERD_INSTANCES_MEMORY_PERCENT", "0")
			d := devtest.NewSingleIDDev(t, []string{"setarch", "--uname-2.6"})
			m := d.Machines(t, d.Ready.Token)
			spec := &skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t)), Memory: memory, TimeoutS: 3600,
				Main: &skerryv1.MainProcess{Entrypoint: []string{"sleep", "3600"}}}
			var starts sync.WaitGroup
			for range workers {
				starts.Go(func() {
					for range *idleCount / workers {
						m.Start(spec)
					}
				})
			}
			starts.Wait()
			time.Sleep(settle) // the pauses between polls grow with the idle time
			before := cpuOfOrdinaryUser(t)
			time.Sleep(span) // the time that is measured
			var all, daemon time.Duration
			for pid, after := range cpuOfOrdinaryUser(t) {
				all += after - before[pid]
				if pid == d.Ready.PID {
					daemon = after - before[pid]
				}
			}
			percent := func(d time.Duration) string { return fmt.Sprintf("%.1f%%", 100*d.Seconds()/span.Seconds()) }
			t.Logf("%d instances: %s of a CPU, of which the daemon has %s", *idleCount, percent(all), percent(daemon))
		})
	}
}

func cpuOfOrdinaryUser(t *testing.T) map[int]time.Duration {
	all, err := procfs.AllProcs()
	if err != nil {
		t.Fatal(err)
	}
	times := map[int]time.Duration{}
	for _, p := range all {
		const scheduler = 2 // CPUCLOCK_SCHED
		var clock unix.Timespec
		status, err := p.NewStatus()
		if err == nil && status.UIDs[0] == devtest.OrdinaryUID && unix.ClockGettime(^int32(p.PID)<<3|scheduler, &clock) == nil {
			times[p.PID] = time.Duration(clock.Nano())
		}
	}
	return times
}
