package devtest

import (
	"maps"
	"slices"
)

// KeepSuspendedRunners restarts the coordinator so that a runner stays connected after waittest.Freeze.
// Otherwise its link ends within ten seconds. Call it early, while all runners are up.
func (a *Apart) KeepSuspendedRunners() {
	a.T.Helper()
	a.Head.env = append(a.Head.env, "SKERRY_TEST_KEEP_SILENT_LINKS=1")
	a.Head.Kill()
	a.Head.Start()
	api := directAPI{a.api, a.Ready.Token}
	if err := api.awaitLinks(a.T, true, slices.Collect(maps.Keys(a.Nodes))...); err != nil {
		a.T.Fatal(err)
	}
}
