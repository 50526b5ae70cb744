// Package recovery tests replicas, repair, and moves of workspaces and instances.
package recovery

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test slow
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
