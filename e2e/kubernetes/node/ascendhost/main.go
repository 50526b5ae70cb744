// Command ascendhost runs nputest's simulated Ascend driver for the Kubernetes test node.
// When the driver is ready, its argument becomes a link to the simulated host's directory.
package main

import (
	"context"
	"log"
	"os"
	"testing"

	"skerry.internal/npu/nputest"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: ascendhost LINK")
	}
	host := nputest.NewAscend(process{}, nputest.A2)
	if err := os.Symlink(host.Root, os.Args[1]); err != nil {
		log.Fatal(err)
	}
	select {}
}

// process has the methods of a test that NewAscend calls. It needs no cleanup, because the node's /tmp ends with it.
type process struct{ testing.TB }

func (process) Helper()                           {}
func (process) Cleanup(func())                    {}
func (process) Context() context.Context          { return context.Background() }
func (process) Skip(args ...any)                  { log.Fatal(args...) }
func (process) Fatal(args ...any)                 { log.Fatal(args...) }
func (process) Fatalf(format string, args ...any) { log.Fatalf(format, args...) }
