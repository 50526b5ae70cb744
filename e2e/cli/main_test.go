// Package cli tests the CLI in scripts and at a terminal, its hints and the tutorials.
package cli

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test slow
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
