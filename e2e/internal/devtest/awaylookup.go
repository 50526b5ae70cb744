package devtest

import (
	"path/filepath"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// PlacedOn returns the test's runner that has run an execution. If the condition away has
// made the execution visit, that is the home of its workspace.
func (c *Client) PlacedOn(t testing.TB, e *skerryv1.Execution) string {
	t.Helper()
	if e.GetRunner() != AwayRunner {
		return e.GetRunner()
	}
	return (&Mover{Client: c}).Find(t, e.GetWorkspace()).GetRunner()
}

// DataDirOf returns the data directory of the runner that an execution is on. A queued execution can still move.
func (d *Dev) DataDirOf(e *skerryv1.Execution) string {
	if e.GetRunner() == AwayRunner {
		defer d.gated.hold()()
		return d.gated.away.second.dataDir()
	}
	return filepath.Join(d.Dir, "data", "runner")
}

// DataDirOf is Dev.DataDirOf for separate runners.
func (a *Apart) DataDirOf(e *skerryv1.Execution) string {
	if e.GetRunner() == AwayRunner {
		defer a.gatedApart.hold()()
		return a.gatedApart.away.second.dataDir()
	}
	return filepath.Join(a.Dir, e.GetRunner())
}
