package sandboxinit

import (
	"bytes"
	"os"
	"strconv"
	"time"

	"skerry.internal/sandbox/supervisor/internal/proc"
)

// censusInterval is how long a sandbox can exceed a process limit that the kernel does not enforce.
const censusInterval = time.Second

// watchThreads calls exceeded with the threads of each process when their sum is over limit.
// It counts only if the sandbox has created a process or thread. An instance passes started, which
// reports each new command, and is polled less often while it creates none.
func watchThreads(limit int, started <-chan struct{}, exceeded func(threads map[int]int)) {
	var counted []byte
	for pause, changed := censusInterval, time.Now(); ; {
		select {
		case <-time.After(max(pause, censusInterval)):
		case <-started:
			time.Sleep(censusInterval)
		}
		loadavg, _ := os.ReadFile("/proc/loadavg")
		last := lastPID(loadavg)
		if last != nil && bytes.Equal(last, counted) {
			if started != nil {
				pause = proc.Rest(time.Since(changed), loadavg)
			}
			continue
		}
		counted, pause, changed = last, censusInterval, time.Now()
		if threads, sum := countThreads(); sum > limit {
			exceeded(threads)
			counted = nil
		}
	}
}

// lastPID returns the id that the namespace gave out last, or nil.
func lastPID(loadavg []byte) []byte {
	if fields := bytes.Fields(loadavg); len(fields) == 5 {
		return fields[4]
	}
	return nil
}

// countThreads includes zombies, as the kernel's limits do.
func countThreads() (threads map[int]int, sum int) {
	threads = map[int]int{}
	for _, pid := range others() {
		if fields, err := proc.StatFields(pid); err == nil {
			threads[pid], _ = strconv.Atoi(string(fields[statThreads])) // the kernel wrote it
			sum += threads[pid]
		}
	}
	return threads, sum
}

// killLargest ends the command of an instance that has the most threads, with its background processes.
func (in *instance) killLargest(threads map[int]int) {
	sums, largest := map[uint64]int{}, uint64(0)
	for pid, n := range threads {
		mark := markOf(pid)
		sums[mark] += n
		if sums[mark] > sums[largest] {
			largest = mark
		}
	}
	in.overLimit.Store(largest)
	killEach(func() []int { return marked(largest) })
}
