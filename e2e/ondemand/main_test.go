// Package ondemand tests sandboxes whose images are loaded on demand.
package ondemand

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test slow
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
