package nputest

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file follows uda_access.c as it is built for Linux 5.17 and later, where the driver
// is not notified of exits. A namespace's inode number stands for its kernel address: Linux
// reuses both as soon as they are free.

// namespaceRecord is a struct uda_ns_node.
type namespaceRecord struct {
	address string
	// root is the namespace's oldest process.
	root process
	// doomed is when another caller found root ended.
	doomed time.Time
}

// removalDelay is FREE_NS_NODE_INTERVAL_MS.
const removalDelay = 50 * time.Millisecond

func mountNamespace(pid int) string {
	name, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/mnt", pid)) // it may have ended
	return name
}

// privileged follows uda_is_admin_task: the process has every capability, in the host's user namespace.
// The test's own capabilities stand for all, because its machine may withhold some.
func privileged(pid int) bool {
	powers := func(pid int) string {
		users, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/user", pid))
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		_, rest, _ := strings.Cut(string(status), "CapEff:")
		effective, _, _ := strings.Cut(rest, "\n")
		return users + effective
	}
	return powers(pid) == powers(os.Getpid())
}

// process is a PID with its start time, which is 0 once it has ended.
type process struct{ pid, started int }

func identify(pid int) process {
	const startTime = 19 // counted from the state
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields, p := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])), process{pid: pid}
	if len(fields) > startTime {
		p.started, _ = strconv.Atoi(fields[startTime])
	}
	return p
}

func (r *namespaceRecord) ended() bool {
	return identify(r.root.pid) != r.root || mountNamespace(r.root.pid) != r.address
}

// recordOf follows uda_find_ns_root_pid. It returns nil if the process has ended.
func recordOf(pid int) *namespaceRecord {
	r := &namespaceRecord{root: identify(pid), address: mountNamespace(pid)}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		other, err := strconv.Atoi(e.Name())
		if err != nil || mountNamespace(other) != r.address {
			continue
		}
		if p := identify(other); p.started > 0 && cmp.Or(cmp.Compare(p.started, r.root.started), cmp.Compare(p.pid, r.root.pid)) < 0 {
			r.root = p
		}
	}
	if r.address == "" {
		return nil
	}
	return r
}

// remove follows uda_uninit_ns_node_dev. mu is held.
func (a *Ascend) remove(r *namespaceRecord) {
	a.records = slices.DeleteFunc(a.records, func(other *namespaceRecord) bool { return other == r })
	for _, c := range a.chips {
		if c.owner == r {
			c.owner = nil
		}
	}
}

// recycle follows uda_recycle_idle_ns_node, which each caller runs, and the work that it schedules. mu is held.
func (a *Ascend) recycle() {
	for _, r := range slices.Clone(a.records) {
		switch {
		case !r.ended():
		case r.doomed.IsZero():
			r.doomed = time.Now()
		case time.Since(r.doomed) >= removalDelay:
			a.remove(r)
		}
	}
}

// open assigns chips to a caller outside the host's namespace (uda_occupy_dev_by_ns). One refusal fails
// them all (uda_dev_access in uda_user_kernel_api.c). mu is held.
func (a *Ascend) open(caller *namespaceRecord, chips []*Chip) bool {
	for _, r := range slices.Clone(a.records) {
		switch {
		case r.address != caller.address:
		case r.ended(): // uda_ns_node_destroy_work would take the chips from the caller a second later
			a.mishaps.Confused++
			a.remove(r)
		default:
			caller = r
		}
	}
	if !slices.Contains(a.records, caller) {
		a.records = append(a.records, caller)
	}
	for _, c := range chips {
		c.Opens++
		if c.owner != nil && c.owner != caller {
			if !c.owner.ended() {
				a.mishaps.Refused++
				return false
			}
			a.remove(c.owner)
		}
		c.owner = caller
	}
	return true
}
