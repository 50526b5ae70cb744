package supervisor

import (
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// awaited counts the commands and instances that this process waits for. Their pipes share one limit.
var awaited atomic.Int64

// pipeLimit is in pages, or 0 if there is none.
var pipeLimit = sync.OnceValue(func() int64 {
	if os.Geteuid() == 0 {
		return 0
	}
	text, _ := os.ReadFile("/proc/sys/fs/pipe-user-pages-soft") // a container may hide it
	pages, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return pages
})

// pipesAreScarce reports whether output pipes may have taken half of the limit. Until then, commands keep
// full pipes, because a program that writes without blocking can depend on their size.
func pipesAreScarce() bool {
	return pipeLimit() > 0 && awaited.Load()*2*wire.FullPipe > pipeLimit()/2
}
