package coordinator

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools of buffers
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// A released runner does not check a start that has to wait, so the leader must.
func TestI10WaitingStartsKeepLittleOfTheirRequests(t *testing.T) {
	const starts, size = 16, 1 << 20
	long := strings.Repeat("x", size)
	var distinct []string
	for n := range size / 64 {
		distinct = append(distinct, fmt.Sprintf("%060d", n))
	}
	for name, c := range map[string]struct {
		change func(*startRequest)
		// refused is the field of the error, or "" if the start may wait.
		refused string
	}{
		"network":          {func(r *startRequest) { r.Spec.Network = long }, "spec.network"},
		"volume":           {func(r *startRequest) { r.Spec.Volumes = []string{long} }, "spec.volumes"},
		"mounted volume":   {func(r *startRequest) { r.Spec.Mounts = []*skerryv1.InstanceMount{{Volume: long}} }, "spec.mounts"},
		"named volume":     {func(r *startRequest) { r.Spec.Mounts = []*skerryv1.InstanceMount{{NamedVolume: long}} }, "spec.mounts"},
		"group":            {func(r *startRequest) { r.Spec.Group = long }, "spec.group"},
		"join":             {func(r *startRequest) { r.Spec.Join = long }, "spec.join"},
		"platform":         {func(r *startRequest) { r.Spec.Platform = long }, "spec.platform"},
		"runner":           {func(r *startRequest) { r.Runner = long }, "runner"},
		"selector":         {func(r *startRequest) { r.RunnerSelector = []string{"a!=" + long} }, "runnerSelector[0]"},
		"padded selector":  {func(r *startRequest) { r.RunnerSelector = []string{"a!=b" + strings.Repeat(" ", size)} }, ""},
		"repeated volumes": {func(r *startRequest) { r.Spec.Volumes = strings.Split(long[:size/16], "") }, ""},
		"many volumes":     {func(r *startRequest) { r.Spec.Volumes = distinct }, ""},
		"image":            {func(r *startRequest) { r.Spec.Image = long }, ""},
		"key":              {func(r *startRequest) { r.IdempotencyKey += long }, ""},
		"variable":         {func(r *startRequest) { r.Spec.Env = map[string]string{"A": long} }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			virtualAlone(t, func(t *testing.T) {
				f, r := startFleet(t, 1), instanceRunner("r1", 1)
				r.APILevel = 6
				f.attach(r)
				ann := f.asker("ann")
				ann.start(namedStart("blocker"))
				go ann.listener(t.Context(), namedStart("first"))
				before := liveHeap()
				for n := range starts {
					req := namedStart(fmt.Sprint(n))
					req.FirstUse, req.Spec.Memory = true, fmt.Sprint(100+n, "M") // each has a need of its own
					c.change(req)
					_, err := ann.try(req)
					if c.refused == "" && instanceio.LacksCapacity(err) {
						continue
					}
					if p := problem.Of(err); p.GetField() != c.refused || p.GetRemedy() == "" || p.GetRetryable() || len(err.Error()) > 1024 {
						t.Fatalf("want an error for %q: %.200v", c.refused, err)
					}
					return
				}
				if grown := liveHeap() - before; grown > starts*size/2 {
					t.Errorf("the heap has grown by %d MiB", grown>>20)
				}
			})
		})
	}
}
