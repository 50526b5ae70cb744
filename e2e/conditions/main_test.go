// Package conditions checks from outside that each condition does to a cluster what it says,
// and that an ordinary run does none of that.
package conditions

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test slow
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
