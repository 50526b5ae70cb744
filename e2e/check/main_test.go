// Package check tests skerry check.
package check

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
