// Package executions tests commands: verdicts, output, limits, backends and restarts.
package executions

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test slow
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
