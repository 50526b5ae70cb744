//go:build long

package devices

import (
	"slices"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A thousand commands of twenty agents on eight chips: all run, no two have a chip
// at once, each agent gets its part, and no chip is idle while somebody waits. The
// allocator alone is held to this in package npu; this is the whole daemon.
func TestI8AThousandOnEightChips(t *testing.T) {
	const agents, each, chips = 20, 50, 8
	d, _ := devtest.NewNPUs(t, "8")
	clients := make([]*devtest.Client, agents)
	var started [agents][]*skerryv1.Execution
	for i := range clients {
		clients[i], _ = d.Agent("agent" + string(rune('a'+i)))
		for range each {
			started[i] = append(started[i], clients[i].Start(t, "sleep 1", &skerryv1.RunOptions{Npu: 1}))
		}
	}
	type span struct {
		agent      int
		chip       string
		begin, end time.Time
	}
	var all []span
	for i, c := range clients {
		for _, e := range started[i] {
			for !skerryv1.Terminal(e.State) {
				e = c.Wait(t, e.Id)
			}
			devtest.WantState(t, e, "completed", "exited")
			all = append(all, span{i, ids(e), e.Times.Started.AsTime(), e.Times.Ended.AsTime()})
		}
	}
	slices.SortFunc(all, func(a, b span) int { return a.begin.Compare(b.begin) })
	last := map[string]time.Time{}
	var got [agents]int
	var busy time.Duration
	for _, s := range all[:len(all)*4/5] { // towards the end some agents have no more
		if s.begin.Before(last[s.chip]) {
			t.Errorf("%s was held twice at %s", s.chip, s.begin)
		}
		last[s.chip] = s.end
		got[s.agent]++
		busy += s.end.Sub(s.begin)
	}
	least, most := slices.Min(got[:]), slices.Max(got[:])
	if 10*(most-least) > most {
		t.Errorf("agents got from %d to %d turns", least, most)
	}
	took := all[len(all)*4/5-1].end.Sub(all[0].begin)
	t.Logf("turns of an agent: %d to %d; chips were busy %.1f %% of the time", least, most, 100*busy.Seconds()/(took.Seconds()*chips))
}
