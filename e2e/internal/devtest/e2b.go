package devtest

import (
	"path/filepath"
	"testing"
)

// E2BAPI calls the E2B listener of a skerry dev as the SDKs do. It follows a restart.
type E2BAPI struct {
	Machines
	// URL replaces that of skerry dev's listener.
	URL string
}

func NewE2B(t *testing.T, runnerConfig, listenerConfig string, args ...string) E2BAPI {
	t.Helper()
	file := WriteFile(t, filepath.Join(t.TempDir(), "e2b.yaml"), "listen: 127.0.0.1:0\n"+listenerConfig)
	return E2BAPI{Machines: NewMachines(t, runnerConfig, append(args, "--e2b-config", file)...)}
}

func (a E2BAPI) Base() string {
	if a.URL != "" {
		return a.URL
	}
	return a.D.Ready.E2BURL
}

// Variables are those that the SDKs need. The others keep them from E2B's own hosts.
func (a E2BAPI) Variables() []string {
	return []string{"E2B_API_URL=" + a.Base(), "E2B_SANDBOX_URL=" + a.Base(), "E2B_API_KEY=" + a.Token, "E2B_DOMAIN=localhost", "E2B_VOLUME_API_URL=" + a.Base()}
}
