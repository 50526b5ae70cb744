package proc

import (
	"bytes"
	"strconv"
	"time"
)

// MaxRest is the longest pause between two polls of an idle instance.
const MaxRest = 15 * time.Second

// Rest returns how long to pause before polling an instance that has been idle for a time. That is a
// quarter of that time, up to a limit that grows with the host's threads. Each instance has about ten,
// so the polls of a host's idle instances together cost the same for any number of them.
// loadavg is the content of /proc/loadavg, which counts the host's threads in every PID namespace.
func Rest(idle time.Duration, loadavg []byte) time.Duration {
	const perThread = time.Millisecond
	_, rest, _ := bytes.Cut(loadavg, []byte("/"))
	total, _, _ := bytes.Cut(rest, []byte(" "))
	threads, _ := strconv.Atoi(string(total)) // without it, there is no rest
	return min(idle/4, time.Duration(threads)*perThread, MaxRest)
}
