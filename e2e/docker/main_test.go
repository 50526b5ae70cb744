// Package docker tests skerry docker with the real clients. A test whose name starts with
// TestDockerClients runs in make test-all.
package docker

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
