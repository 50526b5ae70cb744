// Package dockerdiff runs the same scripts with Docker's daemon and with skerry docker, and compares their
// output, their exit codes and the client's files.
//
// Docker's client is always root. The client's files then belong to the container's root, as any user's
// do in Skerry's mounts. Owners are therefore not compared: with Skerry, every file must belong to the user.
package dockerdiff

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test slow
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
