package devtest

import (
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/internal/testkit/bwraptest"
	"skerry.internal/sandbox/sandboxtest"
	"skerry.internal/sandbox/supervisor"
)

//skerry:test quick
func TestRemoveDataEndsASandboxInItsSetUp(t *testing.T) {
	sandboxtest.RequireBwrap(t)
	data := t.TempDir()
	execution := filepath.Join(data, "exec")
	if err := os.Mkdir(execution, 0o700); err != nil {
		t.Fatal(err)
	}
	bwrap := bwraptest.Stall(t)
	spec := supervisor.Spec{ID: "ex_test", Argv: append(bwrap.Argv(), "{fd:control}"), Env: os.Environ()}
	if _, err := supervisor.Start(t.Context(), filepath.Join(BinDir, "runnerd-shim"), execution, spec); err != nil {
		t.Fatal(err)
	}
	d := &Dev{T: t}
	bwrap.WantEndedBy(func() { d.RemoveData(data) })
}
