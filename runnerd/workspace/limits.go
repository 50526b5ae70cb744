package workspace

import (
	"errors"
	"maps"
	"slices"

	"skerry.internal/sandbox/diskquota"
)

// limits are the part of Config that SetLimits replaces.
type limits struct {
	MaxFileBytes int64
	Quota        Quota
}

func (m *Manager) limits() limits {
	if l := m.reloaded.Load(); l != nil {
		return *l
	}
	return limits{m.cfg.MaxFileBytes, m.cfg.Quota}
}

// SetLimits replaces Config.MaxFileBytes and Config.Quota. They apply even after an
// error, which is about the project quotas of the file system.
func (m *Manager) SetLimits(maxFileBytes int64, q Quota) error {
	old := m.limits().Quota
	m.reloaded.Store(&limits{maxFileBytes, q})
	if q == old {
		return nil
	}
	m.mu.Lock()
	open := slices.Collect(maps.Values(m.open))
	m.mu.Unlock()
	var errs []error
	for _, w := range open {
		w.mu.Lock()
		w.over = nil // the next command measures against the new quota
		w.mu.Unlock()
		if q.Project && w.UID > 0 {
			errs = append(errs, diskquota.SetProject(w.dir, uint32(w.UID), diskquota.Limits{Bytes: q.Bytes, Entries: q.Entries}))
		}
	}
	return errors.Join(errs...)
}
