package pip

import "context"

// PythonVersion returns the version of the interpreter that new environments use.
func (m *Manager) PythonVersion(ctx context.Context) (string, error) {
	site, err := m.site(ctx)
	return site.Version, err
}
