package instances_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instances"
)

// memory has 1000 MiB.
type memory struct{ h *host }

func (m memory) Room() (total, free int64) {
	total, free = 1000*mib, 1000*mib
	for _, size := range m.Sizes(nil) {
		free -= size
	}
	return total, free
}

func (m memory) Sizes([]int) map[int]int64 {
	sizes := map[int]int64{}
	m.h.locked(func() {
		for _, p := range m.h.supervisors {
			if p.runs() {
				sizes[p.pid] += p.memory
			}
		}
	})
	return sizes
}

func (memory) HostKills() int64 { return 0 }

func (memory) HostFree() int64 { return 0 }

func TestStartsAndResumesNeedMemory(t *testing.T) {
	simulate(t, func(h *host) {
		h.limits.MemoryPercent = 95
		stopped, large := h.start(request(&skerryv1.InstanceSpec{})), h.start(request(&skerryv1.InstanceSpec{}))
		h.must(stop(stopped, h.t.Context()))
		h.locked(func() { h.supervisors[large.ID()].memory = 990 * mib })
		h.pass(20 * time.Second)
		_, refusal := h.Start(h.t.Context(), request(&skerryv1.InstanceSpec{}))
		for _, err := range []error{refusal, instances.Resume{}.Apply(h.t.Context(), stopped)} {
			if !strings.Contains(fmt.Sprint(err), "needs about 990 MiB") {
				t.Errorf("on a full runner: %v", err)
			}
		}
		h.must(instances.Resume{HoldMain: true, FilesOnly: true}.Apply(h.t.Context(), stopped))
		h.must(stop(stopped, h.t.Context()))
		h.must(stop(large, h.t.Context()))
		h.want(h.start(request(&skerryv1.InstanceSpec{})), "running") // an empty runner takes any size
	})
}

func TestATimeoutIsReportedWithinThePilotsTime(t *testing.T) {
	simulate(t, func(h *host) {
		h.cutoff = timestamppb.New(time.Now().Add(20 * time.Minute))
		x := h.start(request(&skerryv1.InstanceSpec{}))
		want := func(left time.Duration, byPilot bool) {
			t.Helper()
			if s := x.Status(); time.Until(s.Expires.AsTime()) != left || (s.PilotEnds != nil) != byPilot {
				t.Errorf("want %v left: %v", left, s)
			}
		}
		want(10*time.Minute, false)
		h.must(x.Renew(h.t.Context(), time.Hour))
		want(20*time.Minute, true)
		h.cutoff = timestamppb.New(time.Now().Add(2 * time.Hour)) // the job was extended
		h.pass(30 * time.Minute)
		h.want(x, "running")
		want(30*time.Minute, false)
	})
}
