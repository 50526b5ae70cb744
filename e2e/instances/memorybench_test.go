//go:build bench

package instances

import (
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var (
	jobMiB     = flag.Int("job-mib", 2048, "memory of the job in TestMeasureMemory")
	episodeMiB = flag.Int("episode-mib", 150, "memory of each of its episodes")
)

// growingEpisode reaches its size in five steps within 5 s, and ends after 8 to 12 s.
const growingEpisode = `import time
held = []
for _ in range(5):
    time.sleep(0.9)
    held.append(b"x" * (%d * 2**20 // 5))
time.sleep(3.5 + %d %% 5)`

func runGrowingEpisode(m devtest.Machines, number int) (passed bool) {
	spec := &skerryv1.InstanceSpec{Main: &skerryv1.MainProcess{Entrypoint: []string{"python3", "-Sc", fmt.Sprintf(growingEpisode, *episodeMiB, number)}}}
	for {
		res, err := m.API().StartInstance(m.T.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{Spec: spec}))
		if problem.Of(err).GetRetryable() {
			continue
		}
		if err != nil {
			m.T.Error(err)
			return false
		}
		in := res.Msg.Instance
		for in.Stopped == nil {
			in = devtest.Succeed(m.T, m.API().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: in.Id, WaitMs: new(uint32(30000)), WaitStopped: true}).Instance
		}
		devtest.Succeed(m.T, m.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: in.Id})
		if (in.GetExitCode() != 0) != (in.Fault != nil) {
			m.T.Errorf("the mark does not match the result: %v", in)
		}
		return in.GetExitCode() == 0
	}
}

// offerEpisodes uses a new daemon. The rate is per minute.
func offerEpisodes(t *testing.T, name, config string, concurrency, episodes int) (rate float64, killed int64) {
	t.Run(fmt.Sprint(name, "-", concurrency), func(t *testing.T) {
		m, began := inJob(t, *jobMiB, config), time.Now()
		var next, failed atomic.Int64
		var clients sync.WaitGroup
		for range concurrency {
			clients.Go(func() {
				for n := int(next.Add(1)); n <= episodes; n = int(next.Add(1)) {
					if !runGrowingEpisode(m, n) {
						failed.Add(1)
					}
				}
			})
		}
		clients.Wait()
		rate, killed = float64(episodes)/time.Since(began).Minutes(), failed.Load()
		t.Logf("%d episodes, %d killed, %.1f per minute", episodes, killed, rate)
	})
	return rate, killed
}

func TestMeasureMemory(t *testing.T) {
	t.Run("overshoot", measureOvershoot)
	t.Run("idle", measureIdle)
	const unchecked = "instances: {memory_percent: 0}"
	for _, c := range [][2]string{{"cgroups", "{}"}, {"job", noCgroups}} {
		t.Run(c[0], func(t *testing.T) {
			fixed, fit := unchecked, *jobMiB / *episodeMiB
			if c[1] == noCgroups {
				fixed = noCgroups + unchecked
			}
			for ; fit > 1; fit-- {
				if _, killed := offerEpisodes(t, "probe", fixed, fit, fit); killed == 0 {
					break
				}
			}
			best, _ := offerEpisodes(t, "fixed", fixed, fit, 8*fit)
			rate, killed := offerEpisodes(t, "admitted", c[1], 4*fit, 8*fit)
			t.Logf("%.2f of the best fixed rate", rate/best)
			if killed > 0 || rate < 0.85*best {
				t.Error("the target is no kill, and 0.85 of that rate")
			}
		})
	}
}
