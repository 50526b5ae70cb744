package workspace

import "errors"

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
	var errs []error
	for _, w := range m.All() {
		errs = append(errs, w.meter.reset())
	}
	return errors.Join(errs...)
}
