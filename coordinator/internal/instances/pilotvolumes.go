package instances

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"os"
	"strings"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/links"
	"skerry.internal/coordinator/internal/statestore"
	"skerry.internal/coordinator/internal/task"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/atomicfile"
)

// unreportedFor is how long a pilot's report may lack a new volume.
const unreportedFor = 5 * time.Second

// PilotVolumes remembers which named volumes each pilot has. It keeps that in a file, because a
// pilot can end while the only coordinator is down. Its volumes would then be replaced by empty ones.
type PilotVolumes struct {
	Store  statestore.Store
	Links  links.Directory
	File   string
	Logger *slog.Logger

	mu sync.Mutex
	// byPilot has each volume as AGENT/NAME, with the time when a start last sent it there.
	byPilot map[string]map[string]time.Time
}

// lock reads the file at its first call.
func (p *PilotVolumes) lock() (unlock func()) {
	p.mu.Lock()
	if p.byPilot == nil {
		data, _ := os.ReadFile(p.File) // most clusters have none
		if json.Unmarshal(data, &p.byPilot) != nil || p.byPilot == nil {
			p.byPilot = map[string]map[string]time.Time{}
		}
	}
	return p.mu.Unlock
}

// note adds volumes before their runner reports them.
func (p *PilotVolumes) note(runner, agent string, names ...string) {
	if len(names) == 0 || p.Store.Read().Pilot(runner) == nil {
		return
	}
	defer p.lock()()
	for _, name := range names {
		if !instancerecord.IsCacheVolume(name) {
			p.volumes(runner)[agent+"/"+name] = time.Now()
		}
	}
}

// volumes needs mu.
func (p *PilotVolumes) volumes(pilot string) map[string]time.Time {
	if p.byPilot[pilot] == nil {
		p.byPilot[pilot] = map[string]time.Time{}
	}
	return p.byPilot[pilot]
}

func (p *PilotVolumes) of(pilot string) (all []pilotVolume) {
	defer p.lock()()
	for key := range p.byPilot[pilot] {
		agent, name, _ := strings.Cut(key, "/")
		all = append(all, pilotVolume{agent, name})
	}
	return all
}

// Run is a leader's task.
func (p *PilotVolumes) Run(ctx context.Context) {
	saved, err := os.ReadFile(p.File)
	if err != nil {
		saved = []byte("{}")
	}
	failing := false
	task.Every(ctx, time.Second, func() {
		now := p.refresh()
		if bytes.Equal(now, saved) {
			return
		}
		err := atomicfile.Write(p.File, now, 0o600)
		if err == nil {
			saved = now
		} else if !failing {
			p.Logger.WarnContext(ctx, "list of the pilots' named volumes not saved", "error", err)
		}
		failing = err != nil
	})
}

// refresh applies the reports of the connected pilots, and returns the file's content.
func (p *PilotVolumes) refresh() []byte {
	defer p.lock()()
	view := p.Store.Read()
	for _, l := range p.Links.All() {
		if view.Pilot(l.Name) == nil || l.Census.Report() == nil {
			continue
		}
		known := p.volumes(l.Name)
		maps.DeleteFunc(known, func(_ string, sent time.Time) bool { return time.Since(sent) > unreportedFor })
		for _, v := range volumesOf(l.Census.Report()) {
			known[v.agent+"/"+v.name] = time.Time{}
		}
	}
	maps.DeleteFunc(p.byPilot, func(pilot string, known map[string]time.Time) bool {
		return len(known) == 0 || view.Pilot(pilot) == nil
	})
	data, _ := json.Marshal(p.byPilot) // it has only texts and times
	return data
}
