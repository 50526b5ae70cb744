package runnerd

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/envmgr"
)

//skerry:test needs=uv
func TestUVOutsideTheSandboxIsFound(t *testing.T) {
	shims, hidden := t.TempDir(), t.TempDir()
	if err := errors.Join(os.WriteFile(filepath.Join(shims, "uv"), []byte("#!/bin/sh\n"), 0o755), os.Symlink(testTool(t, "uv/bin/uv"), filepath.Join(hidden, "uv"))); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", shims+":"+hidden+":"+os.Getenv("PATH"))
	p := &pipTrial{manager: "uv", environmentHost: openEnvironmentHost(t, t.TempDir(), newIndex(t), nil, nil)}
	p.index.add(wheel("alpha", "1.0", ""))
	r := p.has(p.begin(ada, envmgr.CreateRequest{Packages: []string{"alpha"}}), "alpha=1.0")
	p.prints(r, "test -e /run/skerry-programs || echo hidden", "hidden")
}
