// Package devtest runs the built programs for the end-to-end tests as users do: with
// real sandboxes, called over the real API, killed and started again.
//
// A test package calls [Main] from TestMain. [Shared] and [New] provide skerry dev,
// [NewApart] a coordinator with separate runners, [NewPoolSite] a pool, and
// [NewMachines] a daemon with an image for instances. A helper that only one package
// needs belongs in that package.
//
// Under a condition (see package condition), each of these clusters has a gate in front of its API.
// The gate holds a call while the condition restarts daemons, starts a runner, or brings workspaces home.
package devtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"skerry.internal/envmgr/envmgrtest"
)

// BinDir contains the programs under test. Main sets it.
var BinDir string

// Main uses the programs in SKERRY_BIN, or builds them.
func Main(m *testing.M) int {
	if err := errors.Join(os.Unsetenv("SKERRY_ENDPOINT"), os.Unsetenv("SKERRY_TOKEN"), envmgrtest.EmptyDefaultIndex()); err != nil {
		fmt.Println(err)
		return 1
	}
	defer endSharedDev()
	if BinDir = os.Getenv("SKERRY_BIN"); BinDir != "" {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "skerry-e2e-bin-")
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer os.RemoveAll(dir)
	BinDir = dir
	for _, name := range []string{"skerry", "skerry/skerry-dev", "runnerd", "coordinator", "runnerd-shim", "runnerd-tools"} {
		build := exec.Command("go", "build", "-o", dir+"/", "skerry.internal/cmd/"+name)
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			fmt.Printf("build %s: %v\n%s", name, err, out)
			return 1
		}
	}
	return m.Run()
}
