package sandboxinit

import (
	"encoding/binary"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// gate holds a leader back while init finishes its own part of the start. Without it, the
// scheduler would decide whether the program or init comes first. The zero gate is open.
type gate struct {
	// event is an eventfd. The leader has a copy of it.
	event int
	shut  bool
	count uint64 // the leader's buffer
}

func newGate() (gate, error) {
	event, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return gate{}, &wire.StartFailure{Errno: errnoOf(err), What: "eventfd"}
	}
	return gate{event: event, shut: true}, nil
}

// open lets the leader continue, and closes init's descriptor.
func (g *gate) open() {
	_, _ = unix.Write(g.event, binary.NativeEndian.AppendUint64(nil, 1)) // only a full counter refuses it
	_ = unix.Close(g.event)
}

// pass runs in the forked leader, with all signals blocked.
//
//go:norace
//go:nosplit
//go:nocheckptr
func (g *gate) pass() (errno syscall.Errno) {
	if g.shut {
		_, _, errno = syscall.RawSyscall(unix.SYS_READ, uintptr(g.event), uintptr(unsafe.Pointer(&g.count)), 8)
	}
	return errno
}
