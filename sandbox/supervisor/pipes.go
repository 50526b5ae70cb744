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
	var least int64
	for _, kind := range []string{"soft", "hard"} {
		text, _ := os.ReadFile("/proc/sys/fs/pipe-user-pages-" + kind) // a container may hide it
		if pages, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); pages > 0 && (least == 0 || pages < least) {
			least = pages
		}
	}
	return least
})

// pipesAreScarce reports whether output pipes may have taken half of the limit. Until then, commands keep
// full pipes, because a program that writes without blocking can depend on their size.
func pipesAreScarce() bool {
	return pipeLimit() > 0 && awaited.Load()*2*wire.FullPipe > pipeLimit()/2
}
