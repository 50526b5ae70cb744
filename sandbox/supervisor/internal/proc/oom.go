package proc

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// killLag is how long after a cgroup has run out of memory a kill still belongs to that event.
const killLag = 5 * time.Second

// OOMKills counts the processes that were killed for memory.
type OOMKills struct {
	All int64
	// Host is the part for which the host or an enclosing cgroup ran out, and not the sandbox.
	Host int64
}

// Since returns the kills after an earlier count.
func (k OOMKills) Since(before OOMKills) OOMKills {
	return OOMKills{k.All - before.All, k.Host - before.Host}
}

// OOMCounter attributes a sandbox's kills. The kernel counts a kill in the victim's cgroup, and the
// event that led to it in the cgroup whose limit was reached. It is safe for concurrent use.
type OOMCounter struct {
	mu       sync.Mutex
	allKills func() int64
	// ownEvents grows whenever the sandbox runs out of memory at its own limit.
	ownEvents func() int64
	events    int64
	lastEvent time.Time
	kills     OOMKills
}

// CountOOM must precede the sandbox's command. The counter's descriptors stay open until the process exits.
func (g Cgroups) CountOOM() *OOMCounter {
	c := &OOMCounter{allKills: g.watchKills(), ownEvents: func() int64 { return 0 }}
	for _, dir := range g {
		for _, s := range dir.Settings {
			switch s.File {
			case "memory.max":
				events := newKeyFile(dir.Path, "memory.events")
				c.ownEvents = func() int64 {
					n, _ := events.read("oom")
					return n
				}
			case "memory.limit_in_bytes":
				c.ownEvents = g.ownEventsV1(dir.Path)
			}
		}
	}
	return c
}

// Add counts a kill at the limit of a sandbox that has no memory cgroup.
func (c *OOMCounter) Add() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kills.All++
}

// Read accepts a nil counter.
func (c *OOMCounter) Read() OOMKills {
	if c == nil {
		return OOMKills{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	more := max(c.allKills()-c.kills.All, 0) // first, because an event precedes its kill
	if events := c.ownEvents(); events > c.events {
		c.events, c.lastEvent = events, time.Now()
	}
	c.kills.All += more
	if time.Since(c.lastEvent) > killLag {
		c.kills.Host += more
	}
	return c.kills
}

// ownEventsV1 subtracts the parent's events, because version 1 also notifies a cgroup of those of its
// ancestors. Its failure count would not do: that grows whenever the page cache reaches the limit.
func (g Cgroups) ownEventsV1(dir string) func() int64 {
	above, errAbove := subscribeOOM(filepath.Dir(dir))
	own, err := subscribeOOM(dir)
	if err != nil || errAbove != nil { // real-time kernels have no notifications
		kills := g.watchKills()
		return func() int64 {
			if limit, _ := cgroupNumber(dir, "memory.limit_in_bytes"); g.PeakMemory() < limit-limit/20 {
				return 0
			}
			return kills()
		}
	}
	// Only one of them may have seen an event so far.
	takeEvents(above)
	takeEvents(own)
	var total int64
	return func() int64 {
		total += takeEvents(own) // first, because the kernel notifies the parent first
		total -= takeEvents(above)
		return total
	}
}

// subscribeOOM returns an eventfd.
func subscribeOOM(dir string) (int, error) {
	control, err := os.Open(filepath.Join(dir, "memory.oom_control"))
	if err != nil {
		return -1, err
	}
	defer control.Close()
	event, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return -1, err
	}
	if err := writeCgroup(dir, "cgroup.event_control", fmt.Sprintf("%d %d", event, control.Fd())); err != nil {
		unix.Close(event)
		return -1, err
	}
	return event, nil
}

func takeEvents(event int) int64 {
	var count [8]byte
	_, _ = unix.Read(event, count[:]) // it fails if there are none
	return int64(binary.NativeEndian.Uint64(count[:]))
}
