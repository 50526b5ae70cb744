package toolhost

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/internal/toolspec"
	"skerry.internal/runnerd/internal/launch"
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

func (h *Host) start(ctx context.Context, key Key, grant Grant) (*supervisor.Handle, error) {
	w, err := h.sandbox(key, grant)
	record, _ := json.Marshal(launched{key, w.Env[toolspec.SettingsEnv]})
	err = errors.Join(err, h.recordOwner(key), os.Mkdir(w.Dir, 0o700), os.WriteFile(filepath.Join(w.Dir, launchFile), record, 0o600),
		os.MkdirAll(w.Files, 0o700), os.Chtimes(w.Files, time.Time{}, time.Now()))
	if key.UID >= 0 {
		err = errors.Join(err, os.Chown(w.Files, key.UID, key.GID))
	}
	if err != nil {
		return nil, err
	}
	return h.cfg.Launcher.StartWorker(ctx, w)
}

func (h *Host) remove(ctx context.Context, id string) {
	if err := errors.Join(h.cfg.Launcher.RemoveWorker(ctx, id), os.RemoveAll(h.runDir(id))); err != nil {
		h.cfg.Log.Warn("tool worker not removed", "id", id, "err", err)
	}
}

// resume adopts running workers, ends those whose settings changed, and deletes old state.
func (h *Host) resume(ctx context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	running, err := os.ReadDir(h.runDir(""))
	for _, e := range running {
		if handle, found, err := supervisor.Attach(ctx, h.runDir(e.Name())); err == nil && found == supervisor.StateRunning {
			if key, ok := h.reopen(handle); ok {
				h.watch(ctx, key, handle)
				continue
			}
			_ = launch.StopWorker(ctx, handle) // it may just have exited
		}
		h.remove(ctx, e.Name())
	}
	kept, _ := os.ReadDir(filepath.Join(h.cfg.Dir, "state"))
	for _, e := range kept {
		if info, err := e.Info(); err == nil && h.workers[e.Name()] == nil && time.Since(info.ModTime()) > keepState {
			_ = os.RemoveAll(filepath.Join(h.cfg.Dir, "state", e.Name())) // tried again at the next start
		}
	}
	return err
}

func (h *Host) reopen(handle *supervisor.Handle) (Key, bool) {
	var was launched
	record, err := os.ReadFile(filepath.Join(handle.Dir(), launchFile))
	if err != nil || json.Unmarshal(record, &was) != nil || !handle.Begun() {
		return was.Key, false
	}
	grant, err := h.cfg.Grant(was.Worker)
	if err != nil {
		return was.Key, false
	}
	w, err := h.sandbox(was.Key, grant)
	return was.Key, err == nil && w.Env[toolspec.SettingsEnv] == was.Settings && h.cfg.Launcher.ResumeWorker(w) == nil
}

// output returns the start of what a worker printed.
func output(dir string) (text string) {
	page, _ := supervisor.OpenLog(dir).ReadAt(0, 4<<10) // there may be no log
	for _, r := range page.Records {
		text += string(r.Data)
	}
	return text
}
