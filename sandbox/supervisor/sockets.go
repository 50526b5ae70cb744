package supervisor

import (
	"context"
	"errors"
	"os"
	"strconv"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// RouterSockets waits for the sandbox to start, and returns the sockets of Spec.Link for the egress
// gateway. There are none if it has no router, or has ended. The caller closes them.
func (h *Handle) RouterSockets(ctx context.Context) (sockets []*os.File, err error) {
	err = Instance{h}.AwaitStart(ctx)
	for err == nil {
		var fd int
		_, fd, err = h.askForFile(ctx, wire.AskSocket+strconv.Itoa(len(sockets)))
		switch {
		case cutOff(err): // a busy daemon was too slow for the shim
			err = nil
		case err != nil:
		case fd < 0:
			return sockets, nil
		default:
			sockets = append(sockets, os.NewFile(uintptr(fd), "router"))
		}
	}
	for _, socket := range sockets {
		socket.Close()
	}
	if errors.Is(notRunning(err), ErrNotRunning) {
		return nil, nil
	}
	return nil, err
}
