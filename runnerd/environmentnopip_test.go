//go:build long

package runnerd

import (
	"slices"
	"testing"

	"skerry.internal/envmgr"
)

// pip before 23.1, which many hosts have, crashes under Python 3.12.
func TestPipOnCondaWithoutPip(t *testing.T) {
	t.Parallel()
	c, x := realCondaSources(t)
	h := openCondaTool(t, t.TempDir(), "rattler", c, x)
	lock := envmgr.LockOf(h.make(envmgr.CreateRequest{Name: "full", Language: envmgr.Python, Manager: "conda", Python: "3.12"}))
	isPip := func(p envmgr.Package) bool { return p.Name == "pip" }
	lock.Layers[0].Packages = slices.DeleteFunc(lock.Layers[0].Packages, isPip)
	env, first := h.make(envmgr.CreateRequest{Name: "bare", Lock: &lock})
	if slices.ContainsFunc(first.Packages, isPip) {
		t.Fatal("the environment has pip")
	}
	h.prints(h.ready(h.by("pip", env.ID, envmgr.OpInstall, "idna")), "command -v pip; python -m pip freeze | grep idna", "/opt/env/bin/pip\nidna==3.10")
}
