package containers

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/container"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// stats has CPU and memory. The API gives a rate of CPU use, so the counters start with each request.
func stats(b *box, w http.ResponseWriter, r *http.Request) error {
	var s struct {
		container.StatsResponse
		Networks struct{} `json:"networks"` // no interface is measured, but clients expect the key
	}
	s.ID, s.Name, s.OSType = b.id, "/"+b.get().Name, "linux"
	if err := sample(r.Context(), b, &s.StatsResponse); err != nil {
		return err
	}
	continues := !r.URL.Query().Has("stream") || protocol.Bool(r, "stream")
	for send := protocol.Lines(w); send(s) == nil && continues && pause.For(r.Context(), time.Second) && !b.get().removed; {
		if sample(r.Context(), b, &s.StatsResponse) != nil {
			panic(http.ErrAbortHandler)
		}
	}
	return nil
}

func sample(ctx context.Context, b *box, s *container.StatsResponse) error {
	var usage *skerryv1.InstanceUsage
	if r := b.get(); r.live() {
		res, err := protocol.Call(ctx, b.t.cfg.API.Instances.GetInstance, &skerryv1.GetInstanceRequest{InstanceId: r.Instance, Usage: true})
		if err != nil && !hasEnded(err) {
			return err
		}
		usage = res.GetUsage()
	}
	now := time.Now()
	s.PreRead, s.Read, s.PreCPUStats = cmp.Or(s.Read, now.Add(-time.Second)), now, s.CPUStats
	elapsed, cpus := float64(now.Sub(s.PreRead)), math.Ceil(usage.GetCpuLimit())
	s.CPUStats.OnlineCPUs = uint32(cpus)
	s.CPUStats.CPUUsage.TotalUsage += uint64(elapsed * usage.GetCpus())
	s.CPUStats.SystemUsage += uint64(elapsed * cpus)
	s.MemoryStats = container.MemoryStats{Usage: usage.GetMemoryBytes(), Limit: usage.GetMemoryLimitBytes()}
	return nil
}
