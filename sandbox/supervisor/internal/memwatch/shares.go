package memwatch

import (
	"bufio"
	"bytes"
	"io"
	"os"
)

// pages is memory that a process maps. share divides each page by the number of processes that map it.
type pages struct{ all, share int64 }

func (p *pages) add(all, share int64) { p.all, p.share = p.all+all, p.share+share }

// holding is what a process had when its mappings were read.
type holding struct {
	anonymous, shared pages
	// distinct is a lower limit of the shared memory that it maps, with each page whole and once.
	distinct int64
}

// total is the result of a walk.
type total struct {
	// seen has every share. certain leaves out what a process mapped or released during the walk.
	seen, certain int64
	// doubtful is the part of certain that is too high if a process dropped shared memory and mapped it again.
	doubtful int64
}

// sumShares returns the memory of all processes, with each shared page once, and without what files counts.
func sumShares(d *procDir, f *files, all map[identity]process) (sum total) {
	byPID, holdings := map[string]process{}, map[identity]holding{}
	for _, p := range all {
		byPID[p.pid] = p
	}
	for _, p := range all {
		if parent, found := byPID[p.parent]; !found || !d.inParentsMemory(p, parent) {
			holdings[p.identity] = shareOf(d, f, p)
		}
	}
	var shared, inOneProcess int64
	for id, h := range holdings {
		before, after := all[id], all[id]
		d.readSizes(&after)
		sum.seen += min(h.anonymous.share+h.shared.share+after.tables, after.size)
		// The counters include mapped tmpfs files, so a change in either direction counts.
		changed := max(h.shared.all, before.shared, after.shared) - min(before.shared, after.shared)
		shared, inOneProcess = shared+max(h.shared.share-changed, 0), max(inOneProcess, h.distinct-changed)
		changed = max(h.anonymous.all-min(before.anonymousOrSwapped(), after.anonymousOrSwapped()), 0)
		sum.certain += max(h.anonymous.share-changed, 0) + min(before.tables, after.tables)
	}
	sum.doubtful = max(shared-inOneProcess, 0)
	sum.certain += inOneProcess + sum.doubtful
	return sum
}

// shareOf returns the whole size of a process whose mappings cannot be read.
func shareOf(d *procDir, f *files, p process) holding {
	whole := holding{anonymous: pages{p.anonymousOrSwapped(), p.anonymousOrSwapped()}, shared: pages{p.shared, p.shared}}
	fd, err := d.open(p.dir + "/smaps")
	if err != nil {
		return whole
	}
	smaps := os.NewFile(uintptr(fd), "smaps")
	defer smaps.Close()
	h, err := parseShare(smaps, f.missesMapping)
	if err != nil {
		return whole
	}
	return h
}

// mapping is one entry of /proc/PID/smaps.
type mapping struct {
	// shared is set if its file's pages count too, and not only the private copies.
	shared                                     bool
	inode                                      uint64
	resident, proportional, anonymous, swapped int64
}

// add counts a mapping. largest has the most that one mapping had of each shared file, which a process can map twice.
func (h *holding) add(m mapping, largest map[uint64]int64) {
	copied := m.proportional
	if m.anonymous < m.resident {
		copied = int64(float64(m.anonymous) / float64(m.resident) * float64(m.proportional))
	}
	h.anonymous.add(m.anonymous+m.swapped, copied+m.swapped)
	if m.shared {
		h.shared.add(m.resident-m.anonymous, m.proportional-copied)
		more := max(m.resident-m.anonymous-largest[m.inode], 0)
		h.distinct, largest[m.inode] = h.distinct+more, largest[m.inode]+more
	}
}

func parseShare(smaps io.Reader, counts func(device string, inode uint64) bool) (h holding, _ error) {
	const device, inode = 3, 4 // of a mapping's first line
	var m mapping
	largest := map[uint64]int64{}
	lines := bufio.NewScanner(smaps)
	for lines.Scan() {
		key, rest, _ := bytes.Cut(lines.Bytes(), []byte(" "))
		switch string(key) {
		case "Rss:":
			m.resident = kilobytes(rest)
		case "Pss:":
			m.proportional = kilobytes(rest)
		case "Anonymous:":
			m.anonymous = kilobytes(rest)
		case "SwapPss:":
			m.swapped = kilobytes(rest)
		default:
			if bytes.IndexByte(key, ':') >= 0 {
				continue
			}
			h.add(m, largest)
			fields := bytes.Fields(lines.Bytes())
			m = mapping{}
			if len(fields) > inode {
				m.inode = uint64(number(fields[inode]))
				m.shared = counts(string(fields[device]), m.inode)
			}
		}
	}
	h.add(m, largest)
	return h, lines.Err()
}
