package diskuse

import (
	"errors"
	"strings"
	"testing"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/upkeep"
	"skerry.internal/runnerd/workspace"
)

func TestLargestAgentsAreRefusedFirst(t *testing.T) {
	disk := func(free int64) upkeep.Limit {
		return upkeep.Limit{Text: "min_free", Left: (free - 256) * mib, Low: 128 * mib, Reserve: 256 * mib}
	}
	type sizes = skerryv1.AgentStorage
	history := &Use{AgentStorage: &sizes{TotalBytes: 200 * mib, FileBytes: 50 * mib, SnapshotBytes: 50 * mib, HistoryBytes: 100 * mib}, stored: cas.Footprint{Bytes: 150 * mib}}
	small := &Use{AgentStorage: &sizes{TotalBytes: 2 * mib, FileBytes: 2 * mib}}
	const general = "try again later"
	for name, c := range map[string]struct {
		limit    upkeep.Limit
		ann      *Use
		own, bob string // remedies; "": admitted
	}{
		"enough space":         {disk(400), history, "", ""},
		"history":              {disk(340), history, "prune --keep 1", ""},
		"below the limit":      {disk(200), history, "prune --keep 1", ""},
		"reserve used up":      {disk(60), history, "prune --keep 1", general},
		"filled by others":     {disk(200), small, general, general},
		"files":                {disk(300), &Use{AgentStorage: &sizes{TotalBytes: 200 * mib, FileBytes: 200 * mib}}, "delete files", ""},
		"logs":                 {disk(300), &Use{AgentStorage: &sizes{TotalBytes: 200 * mib, LogBytes: 200 * mib}}, "prune --logs", ""},
		"workers":              {disk(300), &Use{AgentStorage: &sizes{TotalBytes: 200 * mib, WorkerBytes: 200 * mib}}, "prune --worker-files", ""},
		"environments":         {disk(300), &Use{AgentStorage: &sizes{TotalBytes: 200 * mib, EnvironmentBytes: 200 * mib}}, "env delete", ""},
		"instances":            {disk(300), &Use{AgentStorage: &sizes{TotalBytes: 200 * mib, InstanceBytes: 200 * mib}}, "instance delete", ""},
		"images":               {disk(300), &Use{AgentStorage: &sizes{TotalBytes: 200 * mib, ImageBytes: 200 * mib}}, "image delete", ""},
		"inodes of instances":  {upkeep.Limit{Counts: true, Left: 300, Low: 500, Reserve: 1000}, &Use{AgentStorage: &sizes{}, instanceInodes: 5000}, "instance delete", ""},
		"inodes of images":     {upkeep.Limit{Counts: true, Left: 300, Low: 500, Reserve: 1000}, &Use{AgentStorage: &sizes{}, imageInodes: 5000}, "image delete", ""},
		"one large rewrite":    {disk(900), &Use{AgentStorage: &sizes{TotalBytes: 2100 * mib, HistoryBytes: 700 * mib}, replaced: cas.Footprint{Bytes: 700 * mib}}, "prune --keep 1", ""},
		"inodes":               {upkeep.Limit{Counts: true, Left: 300, Low: 500, Reserve: 1000}, &Use{AgentStorage: &sizes{}, inodes: 5000}, "delete files", ""},
		"store near its limit": {upkeep.Limit{Store: true, Left: 10 * mib, Low: 16 * mib}, history, "prune --keep 1", ""},
		"store over its limit": {upkeep.Limit{Store: true, Left: -mib, Low: 16 * mib}, history, "prune --keep 1", general},
	} {
		t.Run(name, func(t *testing.T) {
			for agent, want := range map[string]string{"ann": c.own, "bob": c.bob, "new": c.bob} {
				got := refusal([]upkeep.Limit{c.limit}, map[string]*Use{"ann": c.ann, "bob": small}, agent)
				if (got == nil) != (want == "") || got != nil && (!strings.Contains(got.Remedy, want) || errors.Is(got, workspace.ErrCrowding) == (want == general)) {
					t.Errorf("%s: %v, want %q", agent, got, want)
				}
			}
		})
	}
}
