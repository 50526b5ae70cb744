// Package docker tests skerry docker with the real clients.
package docker

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test needs=docker
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
