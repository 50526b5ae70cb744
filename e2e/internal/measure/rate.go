package measure

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// HostCPU returns the milliseconds of user, nice, system and interrupt time since the boot.
func HostCPU() float64 { return ticks("/proc/stat", 1, 2, 3, 6, 7) }

// ProcessCPU returns the milliseconds of user and system time. The program's name has no space.
func ProcessCPU(pid int) float64 { return ticks(fmt.Sprintf("/proc/%d/stat", pid), 13, 14) }

// ticks sums fields of a file, each in hundredths of a second, in milliseconds.
func ticks(file string, fields ...int) (ms float64) {
	text, _ := os.ReadFile(file) // a daemon that has ended fails its calls
	for i, field := range strings.Fields(string(text)) {
		if n, err := strconv.ParseFloat(field, 64); err == nil && slices.Contains(fields, i) {
			ms += 10 * n
		}
	}
	return ms
}

// Rate calls f from n goroutines for a while and counts the calls.
func Rate(n int, each time.Duration, f func(i int) error) (perSecond, calls float64, _ error) {
	var done atomic.Int64
	errs := make(chan error, n)
	began := time.Now()
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			for time.Since(began) < each {
				if err := f(i); err != nil {
					errs <- err
					return
				}
				done.Add(1)
			}
		})
	}
	wg.Wait()
	close(errs)
	if err := <-errs; err != nil {
		return 0, 0, err
	}
	calls = float64(done.Load())
	return calls / time.Since(began).Seconds(), calls, nil
}
