package runnerd

import (
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/internal/testkit/tooltest"
)

// A package without a digest in a lock does not keep the digests
// of the others from being checked.
//
//skerry:test needs=uv
func TestLockWithSomeDigests(t *testing.T) {
	t.Parallel()
	x := newIndex(t)
	x.add(wheel("alpha", "1.0", "VALUE = 1\n"))
	x.add(wheel("beta", "1.5", "NAME = 'beta'\n"))
	tooltest.Require(t, "uv")
	h := openEnvironmentHost(t, t.TempDir(), x, func(c *Config) {
		c.Environments.UV, c.Sandbox.ReadOnly = uvProgram, []string{"/opt/skerry-tools"}
	}, nil)
	lock := func(digest string) *envmgr.Lock {
		return &envmgr.Lock{Format: envmgr.LockFormat, Language: envmgr.Python, Layers: []envmgr.Layer{{Manager: "pip",
			Packages: []envmgr.Package{{Name: "alpha", Version: "1.0"}, {Name: "beta", Version: "1.5", SHA256: digest}}}}}
	}
	refused := func(manager string, rev envmgr.Revision, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if r := h.await(rev); r.State != envmgr.Failed || !strings.Contains(strings.ToLower(r.Failure.Detail), "hash") {
			t.Errorf("%s took a file that is not the locked one: %s %+v", manager, r.State, r.Failure)
		}
	}
	wrong := lock(strings.Repeat("0", 64))
	_, rev, err := h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "again", Lock: wrong, IndexURL: x.url})
	refused("pip", rev, err)
	_, rev, err = h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "again", Lock: lock(x.digest("beta-1.5-py3-none-any.whl")), IndexURL: x.url})
	if err != nil {
		t.Fatal(err)
	}
	if r := h.ready(rev); names(r) != "alpha=1.0 beta=1.5" || r.Packages[0].SHA256 == "" || r.Packages[1].SHA256 == "" {
		t.Errorf("%+v", r.Packages)
	}
	env, rev, err := h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "fast", Language: envmgr.Python, Manager: "uv"})
	if err != nil {
		t.Fatal(err)
	}
	h.ready(rev)
	_, rev, err = h.environment.Service.Change(t.Context(), ada, envmgr.ChangeRequest{Environment: env.ID, Operation: envmgr.OpRebuild, Lock: wrong, IndexURL: x.url})
	refused("uv", rev, err)
}
