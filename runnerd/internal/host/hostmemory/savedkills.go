package hostmemory

import (
	"encoding/json"
	"os"
	"slices"
	"time"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/sandbox/supervisor"
)

const (
	savedVersion = 1
	// shortOutage is the time within which a peak of memory and a missed kill count as one event.
	shortOutage = 30 * time.Second
)

// savedKills is the file from which the next daemon learns the kills, because sandboxes outlive a daemon.
type savedKills struct {
	Version int `json:"version"`
	// Boot and Counter name the kernel's counter. Another job, or another boot, has another one.
	Boot    string    `json:"boot"`
	Counter string    `json:"counter"`
	Count   int64     `json:"count"`
	Quiet   time.Time `json:"quiet"`
	Kills   []kill    `json:"kills"`
}

func (k *Kills) boot() string {
	return string(read(k.allocation.system.proc("sys/kernel/random/boot_id")))
}

// save needs mu. If it fails, the next daemon finds a higher count, and records kills with unknown victims.
func (k *Kills) save() {
	saved := savedKills{Version: savedVersion, Boot: k.boot(), Counter: k.counter, Count: k.count, Quiet: k.quiet, Kills: k.kills}
	data, _ := json.Marshal(saved) // it has only numbers, times and text
	_ = atomicfile.Write(k.file, data, 0o600)
}

// resume takes over the kills of the last daemon, and adds those that happened while no daemon ran.
func (k *Kills) resume() {
	var saved savedKills
	data, err := os.ReadFile(k.file)
	if err != nil || json.Unmarshal(data, &saved) != nil {
		return
	}
	sameCounter := saved.Boot == k.boot() && saved.Counter == k.counter && saved.Count <= k.count
	if saved.Version != savedVersion || !sameCounter {
		return
	}
	k.kills = saved.Kills
	missed := kill{After: saved.Quiet, Before: k.quiet, Spared: k.allocation.Size / 2, Missed: true}
	for range min(k.count-saved.Count, keepKills) {
		k.kills = append(k.kills, missed)
	}
}

// claimMissed accepts only a command that began just before the outage ended, and took most of the memory.
// A daemon started it, so the kill came after that. An older command's peak may be from any time.
func (k *kill) claimMissed(exit supervisor.Exit) bool {
	if k.Lineage == nil && k.Before.Sub(exit.Started) < shortOutage && exit.Usage.MaxRSSBytes > k.Spared {
		k.Lineage = []int{exit.InitPID}
	}
	return slices.Contains(k.Lineage, exit.InitPID)
}
