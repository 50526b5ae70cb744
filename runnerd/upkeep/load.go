package upkeep

import (
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// statTick is the unit of /proc/stat.
const statTick = 10 * time.Millisecond

// loadWatch detects work that compression would slow down.
type loadWatch struct {
	uncompressed func() int64

	at      time.Time
	idle    time.Duration
	backlog int64
}

func newLoadWatch(uncompressed func() int64) *loadWatch {
	return &loadWatch{uncompressed: uncompressed, at: time.Now(), idle: readIdleTime(), backlog: uncompressed()}
}

// busy reports whether, since the last call, there was a bulk write or less than half
// a CPU was idle.
func (w *loadWatch) busy() bool {
	last := *w
	*w = *newLoadWatch(w.uncompressed)
	saturated := w.idle > 0 && w.idle-last.idle < w.at.Sub(last.at)/2
	return saturated || w.backlog > last.backlog
}

// readIdleTime returns the total idle time of the daemon's CPUs, or 0 if it is unknown.
func readIdleTime() time.Duration {
	var cpus unix.CPUSet
	if err := unix.SchedGetaffinity(0, &cpus); err != nil {
		return 0
	}
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0
	}
	return idleTime(string(stat), &cpus)
}

// idleTime adds up the idle and iowait columns of some CPUs.
func idleTime(stat string, cpus *unix.CPUSet) (idle time.Duration) {
	for line := range strings.Lines(stat) {
		if !strings.HasPrefix(line, "cpu") {
			break
		}
		fields := strings.Fields(line)
		cpu, err := strconv.Atoi(strings.TrimPrefix(fields[0], "cpu"))
		if err != nil || !cpus.IsSet(cpu) || len(fields) < 6 {
			continue
		}
		for _, field := range fields[4:6] {
			ticks, _ := strconv.ParseInt(field, 10, 64)
			idle += time.Duration(ticks) * statTick
		}
	}
	return idle
}
