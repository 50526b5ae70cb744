package wire

import (
	"os"

	"golang.org/x/sys/unix"
)

// Capacities of pipes, in pages. Linux counts them against fs.pipe-user-pages-soft even while the pipes are empty.
const (
	// SignalPipe is for a pipe that carries at most a short message.
	SignalPipe = 1
	// SmallPipe is what Linux gives a user who is over that limit.
	SmallPipe = 2
	// FullPipe is the default.
	FullPipe = 16
)

// ResizePipe reports false for a terminal, for a pipe that contains more, and for growth over the user's limit.
func ResizePipe(fd, pages int) bool {
	_, err := unix.FcntlInt(uintptr(fd), unix.F_SETPIPE_SZ, pages*os.Getpagesize())
	return err == nil
}
