package diskuse

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/runnerd/upkeep"
)

const mib = 1 << 20

// flow writes at a steady rate, in MiB per second, until it is killed or has written its total. One without an agent is not Skerry's.
type flow struct {
	id, agent string
	rate      float64
	total     float64
	after     time.Duration
	killed    time.Time
	cause     exitcause.Cause
}

// simulatedDisk has 2 GiB and keeps 256 MiB free.
type simulatedDisk struct {
	cachedSpace
	began time.Time
	flows []flow
}

func (d *simulatedDisk) written(f flow) int64 {
	end := f.killed
	if end.IsZero() {
		end = time.Now()
	}
	return int64(mib * min(f.rate*max(end.Sub(d.began)-f.after, 0).Seconds(), cmp.Or(f.total, math.Inf(1))))
}

func (d *simulatedDisk) free() int64 {
	free := int64(2048 * mib)
	for _, f := range d.flows {
		free -= d.written(f)
	}
	return free
}

func (d *simulatedDisk) Limits(context.Context) ([]upkeep.Limit, error) {
	return []upkeep.Limit{{Left: d.free() - 256*mib, Low: 128 * mib, Reserve: 256 * mib}}, nil
}

func (d *simulatedDisk) writers(context.Context) (all []Writer) {
	for i, f := range d.flows {
		if f.agent != "" && f.killed.IsZero() {
			all = append(all, Writer{ID: f.id, Agent: f.agent, Bytes: d.written(f), Measured: time.Now(), Kill: func(cause exitcause.Cause) { d.flows[i].killed, d.flows[i].cause = time.Now(), cause }})
		}
	}
	return all
}

func TestI10BrakeStopsOnlyTheWritersThatFillTheDisk(t *testing.T) {
	each := func(agents string, rate float64) (flows []flow) {
		for i, agent := range agents {
			flows = append(flows, flow{id: string(rune('1' + i)), agent: string(agent), rate: rate})
		}
		return flows
	}
	bystanders := []flow{{id: "idle", agent: "a"}, {id: "log", agent: "a", rate: 0.01}, {id: "other", agent: "z", rate: 0.5}}
	for name, c := range map[string]struct {
		flows   []flow
		stopped string
	}{
		"one":                         {each("a", 100), "1"},
		"very fast":                   {each("a", 800), "1"},
		"six of one agent":            {each("aaaaaa", 16), "123456"},
		"finished in time":            {[]flow{{id: "1", agent: "a", rate: 1000, total: 750}}, ""},
		"finished before an outsider": {[]flow{{id: "1", agent: "a", rate: 1000, total: 750}, {rate: 1000, total: 750, after: 750 * time.Millisecond}}, ""},
		"six agents":                  {each("abcdef", 16), "123456"},
		"not Skerry's writer":         {append(each("a", 10), flow{rate: 60}), ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &simulatedDisk{began: time.Now(), flows: slices.Concat(c.flows, bystanders)}
				ctx, cancel := context.WithTimeout(t.Context(), 28*time.Second)
				defer cancel()
				Brake{Space: d, Writers: d.writers, Log: slog.New(slog.DiscardHandler)}.Run(ctx)
				stopped := ""
				for _, f := range d.flows {
					if !f.killed.IsZero() {
						stopped += f.id
					}
				}
				if stopped != c.stopped || stopped != "" && d.free() < 120*mib {
					t.Errorf("stopped %q, want %q; %d MiB are free", stopped, c.stopped, d.free()/mib)
				}
			})
		})
	}
}

func TestI12BrakeBlamesAWriterOnlyForItsOwnSize(t *testing.T) {
	for name, c := range map[string]struct {
		other flow
		want  exitcause.Cause
	}{
		"alone":            {flow{}, ending.Disk},
		"two runaways":     {flow{id: "2", agent: "b", rate: 25}, ending.Disk},
		"nearly full host": {flow{rate: 1e6, total: 1750}, ending.HostDisk},
		"larger neighbour": {flow{id: "2", agent: "b", rate: 1e6, total: 1400}, ending.HostDisk},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &simulatedDisk{began: time.Now(), flows: []flow{{id: "1", agent: "a", rate: 20}, c.other}}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			Brake{Space: d, Writers: d.writers, Log: slog.New(slog.DiscardHandler)}.Run(ctx)
			if got := d.flows[0].cause; got != c.want {
				t.Errorf("%s: %q, want %q", name, got, c.want)
			}
		})
	}
}
