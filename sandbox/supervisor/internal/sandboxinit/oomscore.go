package sandboxinit

import (
	"cmp"
	"strconv"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// oomScore is init's oom_score_adj, or -1. An instance's commands get a higher one than init,
// or the kernel would end the instance when its memory is in many small processes or in /dev/shm.
type oomScore int

// openOOMScore must precede sealInit, after which only root can open the file.
func openOOMScore() oomScore {
	fd, err := unix.Open("/proc/self/oom_score_adj", unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1
	}
	return oomScore(fd)
}

// raiseDuring gives the commands' score to a process that fork starts. Without the file, it has init's.
func (s oomScore) raiseDuring(scores wire.OOMScores, fork func()) {
	scores = cmp.Or(scores, wire.DefaultOOMScores)
	_, _ = unix.Write(int(s), []byte(strconv.Itoa(scores.Command)))
	fork()
	_, _ = unix.Write(int(s), []byte(strconv.Itoa(scores.Init)))
}
