// Package devices tests NPUs, GPUs, jobs and gangs.
package devices

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test slow
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
