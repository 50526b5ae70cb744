package coordinator

import (
	"slices"
	"strings"
	"testing"
)

func TestReloadAppliesLimitsButCannotEnableTLS(t *testing.T) {
	virtual(t, func(t *testing.T) {
		cfg := testConfig(t.TempDir())
		k := startWith(t, cfg)
		token := k.token("admin", "root")
		cfg.Limits.MaxInFlight, cfg.Limits.ProjectArtifacts, cfg.TLS.CertFile, cfg.TLS.KeyFile = 3, 1<<20, "absent.crt", "absent.key"
		changes, err := k.Reload(cfg)
		if err != nil || !slices.Equal(changes.Applied, []string{"limits.max_in_flight", "limits.project_artifacts"}) || !slices.Equal(changes.Restart, []string{"tls.cert_file", "tls.key_file"}) {
			t.Fatalf("%+v, %v", changes, err)
		}
		cfg.Limits.ProjectArtifacts, cfg.Limits.MaxInFlight, cfg.Snapshots.Keep = 1, 100, 0
		if _, err := k.Reload(cfg); err == nil || !strings.Contains(err.Error(), "snapshots.keep") {
			t.Errorf("an invalid configuration: %v", err)
		}
		if got := k.artifacts.ProjectBytes.Load(); got != 1<<20 {
			t.Errorf("the artifact limit is %d", got)
		}
		k.limiter.InFlight.Add(3)
		if _, body := k.post("/skerry.v1.TokenService/GetOwnToken", token, "{}"); !strings.Contains(body, "3 concurrent calls") {
			t.Errorf("a fourth call: %s", body)
		}
		k.Probe(t.Context()) // the test times out if a healthy coordinator blocks it
	})
}
