package shim

import (
	"os/exec"
	"testing"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// An init that could start nothing, and bwrap after it, may be gone before the
// shim reads what it said: its word counts all the same. A process that lives and
// is none of the sandbox's is refused.
func TestWordOfAnInitThatIsGone(t *testing.T) {
	gone := exec.Command("true")
	if err := gone.Run(); err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		pid  int
		want bool
	}{
		"gone":     {gone.Process.Pid, true},
		"stranger": {1, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newProcess(".")
			host := modeOf(r, "/").(*hostSandbox)
			r.mode = host
			var err error
			if host.reaper, err = newReaper(); err != nil {
				t.Fatal(err)
			}
			r.child.pid = -1
			r.input = newInput(&wire.Input{Terminal: &wire.WindowSize{}}, func() {})
			r.handle([]byte{wire.MsgHello}, test.pid, -1)
			if heard := r.out.broken == ""; heard != test.want {
				t.Fatalf("heard %v: %s", heard, r.out.broken)
			}
			if test.want && (r.identity.Init != proc.ID{PID: test.pid} || host.initFD >= 0) {
				t.Errorf("identity %+v, descriptor %d", r.identity.Init, host.initFD)
			}
		})
	}
}
