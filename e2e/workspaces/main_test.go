// Package workspaces tests files, forks, transfers, environments, quotas and deletion.
package workspaces

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test slow
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
