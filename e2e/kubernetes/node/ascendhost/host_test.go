//go:build ascendhost

// Package ascendhost is the simulated Ascend driver of the Kubernetes test node.
// It is a test program, because nputest's simulation needs a test.
package ascendhost

import (
	"flag"
	"os"
	"testing"

	"skerry.internal/npu/nputest"
)

// The program's argument becomes a link to the simulated host's directory. It then serves until the node ends.
func TestServeAscendDriver(t *testing.T) {
	host := nputest.NewAscend(t, nputest.A2)
	if err := os.Symlink(host.Root, flag.Arg(0)); err != nil {
		t.Fatal(err)
	}
	select {}
}
