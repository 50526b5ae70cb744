package shim

import (
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// keyrings are a thread's session keyring before and after it has launched a command.
type keyrings struct {
	before, after int
	unsupported   error
}

// launchInSession keeps its thread, and so the keyring, until the test ends.
func launchInSession(t *testing.T) keyrings {
	result, dir := make(chan keyrings), t.TempDir()
	go func() {
		runtime.LockOSThread()
		var k keyrings
		k.before, k.unsupported = unix.KeyctlInt(unix.KEYCTL_JOIN_SESSION_KEYRING, 0, 0, 0, 0)
		if l, err := launch(dir, &wire.Spec{Argv: []string{"/bin/true"}}, nil); err != nil {
			t.Error(err)
		} else {
			_, _ = unix.Wait4(l.pid, nil, 0, nil)
			l.close()
		}
		k.after, _ = unix.KeyctlGetKeyringID(unix.KEY_SPEC_SESSION_KEYRING, false)
		result <- k
		<-t.Context().Done()
	}()
	return <-result
}

func TestI7SandboxesShareAKeyringOfTheirOwn(t *testing.T) {
	const launches = 20
	distinct := map[int]bool{}
	for range launches {
		k := launchInSession(t)
		if k.unsupported != nil {
			t.Skipf("no keyrings here: %v", k.unsupported)
		}
		if k.after == k.before {
			t.Fatal("the command has the login's keyring")
		}
		distinct[k.after] = true
	}
	if len(distinct) > launches/2 { // the first launches of concurrent tests can each create one
		t.Errorf("%d sandboxes use %d keys of the user's quota", launches, len(distinct))
	}
}
