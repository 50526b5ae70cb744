package shim

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
)

// mountEntry is one line of /proc/PID/mountinfo.
type mountEntry struct {
	id, parent string
	point      string
	// device and kind are those of its file system.
	device, kind string
	options      []string // of the mount, not of its file system
	// propagated is set if mounts made in another namespace appear here.
	propagated bool
	// inReadOnly, which only visible sets, says that it is below a read-only bind. The read-only
	// / and /dev do not count: the sandbox's own mounts are attached there.
	inReadOnly bool
}

func (m mountEntry) has(option string) bool { return slices.Contains(m.options, option) }

// restrictions returns the flags that a remount must repeat to keep them.
func (m mountEntry) restrictions() (flags uintptr) {
	for option, flag := range map[string]uintptr{"ro": unix.MS_RDONLY, "nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC, "nosymfollow": unix.MS_NOSYMFOLLOW} {
		if m.has(option) {
			flags |= flag
		}
	}
	return flags
}

type mountTable []mountEntry

func parseMountTable(text string) (mountTable, error) {
	var table mountTable
	for line := range strings.Lines(text) {
		fields := strings.Split(line, " ")
		end := slices.Index(fields, "-")
		if end < 6 || end == len(fields)-1 {
			return nil, fmt.Errorf("malformed mountinfo line %q", line)
		}
		table = append(table, mountEntry{
			id: fields[0], parent: fields[1], point: proc.UnescapeMountPoint(fields[4]),
			options: strings.Split(fields[5], ","), propagated: end > 6, device: fields[2], kind: fields[end+1],
		})
	}
	return table, nil
}

func (t mountTable) propagated() bool {
	return slices.ContainsFunc(t, func(m mountEntry) bool { return m.propagated })
}

// leaks returns the visible, writable mounts below a read-only bind.
func (t mountTable) leaks() []mountEntry {
	return slices.DeleteFunc(t.visible(), func(m mountEntry) bool { return !m.inReadOnly || m.has("ro") })
}

// visible returns the mounts that a path leads to.
func (t mountTable) visible() []mountEntry {
	children, known := map[string]mountTable{}, map[string]bool{}
	for _, m := range t {
		children[m.parent], known[m.id] = append(children[m.parent], m), true
	}
	var found []mountEntry
	var visit func(m mountEntry, readOnly bool)
	visit = func(m mountEntry, readOnly bool) {
		below := children[m.id]
		delete(children, m.id)
		if !below.covers(m) {
			m.inReadOnly = readOnly
			found = append(found, m)
		}
		readOnly = readOnly || m.has("ro") && m.point != "/" && m.point != "/dev"
		for _, child := range below {
			if !below.hides(child) {
				visit(child, readOnly)
			}
		}
	}
	for _, m := range t {
		if !known[m.parent] {
			visit(m, false)
		}
	}
	return found
}

// covers reports whether one of t is mounted on top of m.
func (t mountTable) covers(m mountEntry) bool {
	return slices.ContainsFunc(t, func(other mountEntry) bool { return other.point == m.point })
}

// hides reports whether one of t is mounted on a directory above m.
func (t mountTable) hides(m mountEntry) bool {
	return slices.ContainsFunc(t, func(other mountEntry) bool {
		rest, below := strings.CutPrefix(m.point, other.point)
		return below && strings.HasPrefix(rest, "/")
	})
}
