package coordinator

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/coordinatortest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// coresDuring returns the CPU use of the process, which includes the simulated runners and the clients.
func coresDuring(d time.Duration) float64 {
	used := func() time.Duration {
		var usage syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	before := used()
	time.Sleep(d)
	return float64(used()-before) / float64(d)
}

// BenchmarkStartQueue has 5,000 starts wait for 500 full runners. It measures the CPU use of a minute with and without
// them. Each iteration then ends an instance, waits until a client has the next one, and adds a start.
func BenchmarkStartQueue(b *testing.B) {
	for _, agents := range []int{1, 50} {
		b.Run(fmt.Sprint("agents=", agents), func(b *testing.B) { benchmarkStartQueue(b, agents) })
	}
}

func benchmarkStartQueue(b *testing.B, agents int) {
	const runnerCount, waiting = 500, 5000
	k, runners := start(b), map[string]*coordinatortest.Runner{}
	for n := range runnerCount {
		r := instanceRunner(fmt.Sprint("r", n), 1)
		runners[r.Info.GetName()] = r
		k.run(r)
	}
	var askers []asker
	for n := range agents {
		askers = append(askers, newAsker(b, k.h2, k.url, k.token("agent", fmt.Sprint("a", n))))
	}
	ctx, cancel := context.WithCancel(b.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	started, asked := make(chan *skerryv1.Instance, runnerCount+waiting), 0
	ask := func() {
		asked++
		a, req, answered := askers[asked%agents], namedStart(fmt.Sprint(asked)), make(chan struct{})
		req.FirstUse = true
		answer := sync.OnceFunc(func() { close(answered) })
		clients.Go(func() {
			defer answer()
			_ = a.queue.Do(ctx, func(error) { answer() }, func() error {
				res, err := a.StartInstance(ctx, connect.NewRequest(req))
				if err == nil {
					started <- res.Msg.GetInstance()
				}
				return err
			})
		})
		<-answered
	}
	var live []*skerryv1.Instance
	for range runnerCount {
		ask()
		live = append(live, <-started)
	}
	time.Sleep(10 * time.Second)
	idle := coresDuring(time.Minute)
	for range waiting {
		ask()
	}
	time.Sleep(10 * time.Second)
	busy := coresDuring(time.Minute)
	var delays []time.Duration
	for b.Loop() {
		began := time.Now()
		runners[live[0].GetRunner()].EndInstance(live[0].GetId())
		live = append(live[1:], <-started)
		delays = append(delays, time.Since(began))
		ask()
	}
	slices.Sort(delays)
	b.ReportMetric(delays[len(delays)/2].Seconds()*1000, "ms-p50")
	b.ReportMetric(delays[len(delays)*99/100].Seconds()*1000, "ms-p99")
	b.ReportMetric(idle*100, "%core-idle")
	b.ReportMetric(busy*100, "%core-waiting")
}
