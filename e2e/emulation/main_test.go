// Package emulation tests images of the architecture that the host lacks. It needs Linux 6.7,
// because it registers QEMU only in user namespaces.
package emulation

import (
	"os"
	"runtime"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test slow
func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }

// These are what uname -m prints.
var (
	native  = imagetest.Machine(runtime.GOARCH) + "\n"
	foreign = imagetest.Machine(imagetest.Foreign) + "\n"
)

var foreignPlatform = "linux/" + imagetest.Foreign

// wantEmulated checks an instance, and the records of it and of a command.
func wantEmulated(x devtest.Machine) {
	x.T.Helper()
	x.AwaitState(skerryv1.InstanceRunning, "")
	if e := x.Prints("uname -m", foreign); e.Emulated != imagetest.Foreign || x.Get().Emulated != imagetest.Foreign {
		x.T.Errorf("not marked as emulated: %v\n%v", e, x.Get())
	}
}

func shellOf(m devtest.Machines) devtest.ImageUser {
	return devtest.ImageUser{Dev: m.D, T: m.T, Token: m.Token, Dir: m.T.TempDir()}
}
