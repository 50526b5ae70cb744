package toolhost

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"skerry.internal/internal/toolspec"
	"skerry.internal/sandbox"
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

// policy also opens the worker's gateway socket.
func (h *Host) policy(key Key, grant Grant) (sandbox.Policy, error) {
	settings, err := json.Marshal(grant.Settings)
	p, gid := h.cfg.Base(), os.Getgid()
	p.Workspace = filepath.Join(h.cfg.Dir, "state", key.id())
	p.Args, p.Env = []string{toolspec.Program, "serve", key.Worker}, map[string]string{toolspec.SettingsEnv: string(settings)}
	p.Secrets, p.DenyPtrace = grant.Secrets, true
	p.ReadOnly = slices.Concat(p.ReadOnly, grant.ReadOnly, []sandbox.Bind{{Source: h.cfg.Program, Target: toolspec.Program}})
	if grant.API {
		p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: filepath.Join(h.cfg.Dir, "api"), Target: filepath.Dir(toolspec.APISocket)})
	}
	if key.UID >= 0 {
		p.HostUID, p.HostGID, gid = uint32(key.UID), uint32(key.GID), key.GID
	}
	if grant.Egress != nil && err == nil {
		p.Network = sandbox.NetworkAllowlist
		p.Egress, err = h.cfg.Gateway.OpenFor(key.id(), grant.Egress, gid)
	}
	return p, err
}

func (h *Host) start(ctx context.Context, key Key, grant Grant) (*supervisor.Handle, error) {
	id := key.id()
	p, err := h.policy(key, grant)
	err = errors.Join(err, h.recordOwner(key), os.Mkdir(h.runDir(id), 0o700), os.MkdirAll(p.Workspace, 0o700), os.Chtimes(p.Workspace, time.Time{}, time.Now()), h.cfg.Sandboxes.MakePlaces(grant.ReadOnly))
	if key.UID >= 0 {
		err = errors.Join(err, os.Chown(p.Workspace, key.UID, key.GID))
	}
	if err != nil {
		return nil, err
	}
	spec, err := h.cfg.Sandboxes.Command(id, p)
	if err != nil {
		return nil, err
	}
	spec.Log = supervisor.LogLimits{HeadBytes: 64 << 10, TailBytes: 1 << 20}
	handle, err := supervisor.Start(ctx, h.cfg.Shim, h.runDir(id), spec)
	if err != nil {
		return nil, err
	}
	record, _ := json.Marshal(launched{key, p.Env[toolspec.SettingsEnv]})
	if err := errors.Join(os.WriteFile(filepath.Join(h.runDir(id), launchFile), record, 0o600), h.cfg.Sandboxes.Begin(ctx, id, handle, p)); err != nil {
		end(ctx, handle)
		return nil, err
	}
	return handle, nil
}

func end(ctx context.Context, handle *supervisor.Handle) {
	if handle.Cancel(ctx, "the worker is replaced") == nil {
		_, _ = handle.Wait(ctx)
	}
}

func (h *Host) remove(ctx context.Context, id string) {
	h.cfg.Gateway.Release(id)
	if err := errors.Join(h.cfg.Sandboxes.End(ctx, id), os.RemoveAll(h.runDir(id))); err != nil {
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
			end(ctx, handle)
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
	p, err := h.policy(was.Key, grant)
	return was.Key, err == nil && p.Env[toolspec.SettingsEnv] == was.Settings
}

// output returns the start of what a worker printed.
func output(dir string) (text string) {
	page, _ := supervisor.OpenLog(dir).ReadAt(0, 4<<10) // there may be no log
	for _, r := range page.Records {
		text += string(r.Data)
	}
	return text
}
