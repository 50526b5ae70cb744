package toolhost

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/sandbox/supervisor"
)

// keepState is how long the directory of an unused worker is kept.
const keepState = 30 * 24 * time.Hour

// launched is stored in a worker's supervisor directory for the next daemon.
type launched struct {
	Key
	Settings string
}

const launchFile = "worker.json"

func (h *Host) runDir(id string) string { return filepath.Join(h.cfg.Dir, "run", id) }

func (h *Host) sandbox(key Key, grant Grant) (launch.Worker, error) {
	settings, err := json.Marshal(grant.Settings)
	w := launch.Worker{ID: key.id(), Files: filepath.Join(h.cfg.Dir, "state", key.id()), Dir: h.runDir(key.id()), UID: key.UID, GID: key.GID,
		Argv: []string{toolspec.Program, "serve", key.Worker}, Env: map[string]string{toolspec.SettingsEnv: string(settings)}, Grant: grant.Grant}
	if grant.API {
		w.API = filepath.Join(h.cfg.Dir, "api")
	}
	return w, err
}

func (h *Host) newProcess(w launch.Worker) *supervised.Process {
	return supervised.New(supervised.Config{Sandbox: h.cfg.Launcher.WorkerSandbox(w), Log: h.cfg.Log.With("worker", w.ID)})
}

func (h *Host) start(ctx context.Context, key Key, grant Grant) (*supervised.Process, error) {
	w, err := h.sandbox(key, grant)
	if err != nil {
		return nil, err
	}
	p := h.newProcess(w)
	err = h.makeDirs(key, w)
	if err == nil {
		err = p.Start(ctx, w.Dir, h.cfg.Launcher.SpawnWorker)
	}
	if err != nil {
		h.remove(p, w.ID)
		return nil, err
	}
	return p, nil
}

func (h *Host) makeDirs(key Key, w launch.Worker) error {
	if err := h.recordOwner(key); err != nil {
		return err
	}
	if err := os.Mkdir(w.Dir, 0o700); err != nil {
		return err
	}
	record, _ := json.Marshal(launched{key, w.Env[toolspec.SettingsEnv]}) // strings and numbers
	if err := os.WriteFile(filepath.Join(w.Dir, launchFile), record, 0o600); err != nil {
		return err
	}
	if err := os.MkdirAll(w.Files, 0o700); err != nil {
		return err
	}
	if key.UID >= 0 {
		if err := os.Chown(w.Files, key.UID, key.GID); err != nil {
			return err
		}
	}
	return os.Chtimes(w.Files, time.Time{}, time.Now())
}

func (h *Host) remove(p *supervised.Process, id string) {
	p.Release()
	if err := os.RemoveAll(h.runDir(id)); err != nil {
		h.cfg.Log.Warn("tool worker not removed", "id", id, "err", err)
	}
}

// resume adopts running workers, ends those whose settings changed, and deletes old state.
func (h *Host) resume(ctx context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	running, err := os.ReadDir(h.runDir(""))
	for _, e := range running {
		h.adopt(ctx, e.Name())
	}
	kept, _ := os.ReadDir(filepath.Join(h.cfg.Dir, "state"))
	for _, e := range kept {
		if info, err := e.Info(); err == nil && h.workers[e.Name()] == nil && time.Since(info.ModTime()) > keepState {
			_ = os.RemoveAll(filepath.Join(h.cfg.Dir, "state", e.Name())) // tried again at the next start
		}
	}
	return err
}

// adopt watches an earlier daemon's worker, or removes it. The caller holds mu.
func (h *Host) adopt(ctx context.Context, id string) {
	key, w, current := h.recorded(id)
	if !current {
		w = launch.Worker{ID: id} // it gets no network back
	}
	p := h.newProcess(w)
	found, _ := p.Attach(ctx, h.runDir(id)) // a directory that cannot be read is removed
	if found.Resumed && current && p.Handle().Begun() {
		h.watch(ctx, key, p)
		return
	}
	if found.State == supervisor.StateRunning && p.TryStop(ctx, supervised.Stop{Reason: "the worker is replaced"}) == nil {
		p.Wait(ctx)
	}
	h.remove(p, id)
}

// recorded returns a worker's sandbox, and whether it was started with today's settings.
func (h *Host) recorded(id string) (key Key, w launch.Worker, current bool) {
	var was launched
	record, err := os.ReadFile(filepath.Join(h.runDir(id), launchFile))
	if err != nil || json.Unmarshal(record, &was) != nil {
		return key, w, false
	}
	grant, err := h.cfg.Grant(was.Worker)
	if err != nil {
		return key, w, false
	}
	w, err = h.sandbox(was.Key, grant)
	return was.Key, w, err == nil && w.Env[toolspec.SettingsEnv] == was.Settings
}

// output returns the start of what a worker printed.
func output(dir string) (text string) {
	page, _ := supervisor.OpenLog(dir).ReadAt(0, 4<<10) // there may be no log
	for _, r := range page.Records {
		text += string(r.Data)
	}
	return text
}
