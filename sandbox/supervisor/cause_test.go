package supervisor

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

func TestOnlyAReleasedShimsTextIsRead(t *testing.T) {
	for _, want := range []Exit{
		{Kind: KindCancelled, Detail: "the instance stopped: enough; the command exited with 0", Cause: exitcause.InstanceStopped, CancelReason: "the instance stopped: enough"},
		{Kind: KindCancelled, Detail: "there is no user for it", Cause: exitcause.Other, CancelReason: "there is no user for it"},
		{Kind: KindLost, Detail: "the host was restarted while the command ran; its outcome is unknown", Cause: exitcause.HostRestarted},
		{Kind: KindLost, Detail: "the supervisor died while the command ran; its outcome is unknown", Cause: exitcause.Other},
		{Kind: KindStartFailed, Detail: `there is no group "g" in /etc/group`, Cause: exitcause.BadUser},
		{Kind: KindStartFailed, Detail: `cannot change to the directory "/a user b": not a directory`, Cause: exitcause.BadDirectory},
		{Kind: KindStartFailed, Detail: "program not found: the instance stopped", Cause: exitcause.Other},
	} {
		released, current := t.TempDir(), t.TempDir()
		if err := os.WriteFile(filepath.Join(released, execdir.ExitFile), fmt.Appendf(nil, `{"kind":%q,"detail":%q}`, want.Kind, want.Detail), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, _, err := ReadExit(released); got != want {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
		if err := execdir.WriteExit(current, Exit{Kind: want.Kind, Detail: want.Detail}, nil); err != nil {
			t.Fatal(err)
		}
		if got, _, err := ReadExit(current); got.Cause != exitcause.Other {
			t.Errorf("the text of a current shim was read: %+v, %v", got, err)
		}
	}
}

func TestAStartFailureKeepsItsCause(t *testing.T) {
	for sent, want := range map[wire.StartFailure]exitcause.Cause{
		{What: "reworded", Cause: exitcause.BadUser}:         exitcause.BadUser,
		{What: "there is no user x", Cause: exitcause.Other}: exitcause.Other,
		{What: "there is no user x"}:                         exitcause.BadUser, // a released init
		{What: "there is no user x", Errno: syscall.ENOENT}:  exitcause.Other,

		{What: "reworded", Cause: exitcause.BadUser, Unknown: exitcause.UnknownAccount{User: "ann"}}:        exitcause.BadUser,
		{What: "reworded", Cause: exitcause.BadUser, Unknown: exitcause.UnknownAccount{Group: "a \"b\x00"}}: exitcause.BadUser,
	} {
		got, ok := wire.ParseStartFailure(sent.Encode())
		if !ok || got.Unknown != sent.Unknown || got.Error() != sent.Error() || exitcause.Of(fmt.Errorf("wrapped: %w", got)) != want {
			t.Errorf("sent %#v, got %#v", sent, got)
		}
	}
}
