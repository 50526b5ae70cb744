// Package hostports tests the connections from instances to their client's host, and ssh into instances.
package hostports

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test slow
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
