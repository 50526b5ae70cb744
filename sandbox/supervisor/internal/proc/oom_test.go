package proc

import (
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

func TestI12WhoseLimitCausedAKillInCgroupV2(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		c := Cgroups{{Path: dir, V2: true, Settings: []wire.CgroupSetting{{File: "memory.max"}}}}.CountOOM()
		for _, step := range []struct {
			what                string
			after               time.Duration
			events, kills, host int64
		}{
			{"the host runs out", 0, 0, 1, 1},
			{"its own limit kills several", 0, 1, 4, 1},
			{"an event before its kill", time.Minute, 3, 4, 1},
			{"that kill", time.Second, 3, 5, 1},
			{"the host again", time.Minute, 3, 6, 2},
		} {
			time.Sleep(step.after)
			if err := os.WriteFile(dir+"/memory.events", fmt.Appendf(nil, "max 99\noom %d\noom_kill %d\n", step.events, step.kills), 0o600); err != nil {
				t.Fatal(err)
			}
			if got := c.Read(); got != (OOMKills{step.kills, step.host}) {
				t.Errorf("%s: %+v", step.what, got)
			}
		}
	})
}
