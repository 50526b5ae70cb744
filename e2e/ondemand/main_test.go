// Package ondemand tests sandboxes whose images are loaded on demand.
package ondemand

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test slow exempt=cold: its tests choose and inspect their own lenders
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
