package sandbox

import (
	"strings"
	"testing"

	"skerry.internal/sandbox/supervisor"
)

// Init counts the threads where RLIMIT_NPROC is shared. The VM with Linux 5.10 tests the kernel's part.
//
//skerry:test slow
func TestSharedProcessLimit(t *testing.T) {
	t.Parallel()
	w := newWorld(t, func(c *Config) { c.NoCgroups = true })
	w.host.processesByRlimit, w.policy.Limits.MaxProcs = false, 20
	const forty = "for ((i = 0; i < 40; i++)); do sleep 1000 & done; wait"
	want := func(r result) {
		t.Helper()
		if r.Kind != supervisor.KindQuotaExceeded || r.Limit != "processes" || !strings.Contains(r.Detail, "20 processes") {
			t.Errorf("%+v: %s", r.Exit, r.stderr)
		}
	}
	m := w.startInstance(t, w.newRoot(t, instanceImage, "", true), nil)
	m.expect(t, "", "sleep 999 &", "")
	want(m.launch(t, forty, nil).end(t))
	m.await(t, `[ "$(`+sleepers+`)" = 999 ]`)

	policy := w.policy
	policy.Args = []string{"bash", "-c", forty}
	want(w.begin(t, policy, func(_ string, s *supervisor.Spec) { s.SharedProcs = w.host.userThreads }).end(t))
}
