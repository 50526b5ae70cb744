package memwatch

import (
	"bufio"
	"bytes"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// sumShares returns the memory of all processes, with each shared page once, and without what files counts.
func sumShares(d *procDir, f *files, all map[identity]process) (sum int64) {
	byPID, shares := map[string]process{}, map[identity]int64{}
	for _, p := range all {
		byPID[p.pid] = p
	}
	for _, p := range all {
		if parent, found := byPID[p.parent]; !found || !d.inParentsMemory(p, parent) {
			shares[p.identity] = shareOf(d, f, p)
		}
	}
	// A process that has ended or called exec during the walk has left its share to the others.
	for id, share := range shares {
		p := all[id]
		d.readSizes(&p)
		sum += min(share+p.tables, p.size)
	}
	return sum
}

// shareOf returns the whole size of a process whose mappings cannot be read.
func shareOf(d *procDir, f *files, p process) int64 {
	fd, err := unix.Openat(d.fd, p.dir+"/smaps", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return p.size
	}
	smaps := os.NewFile(uintptr(fd), "smaps")
	defer smaps.Close()
	share, err := parseShare(smaps, f.missesMapping)
	if err != nil {
		return p.size
	}
	return share
}

// mapping is one entry of /proc/PID/smaps.
type mapping struct {
	// shared is set if its file's pages count too, and not only the private copies.
	shared                                     bool
	resident, proportional, anonymous, swapped int64
}

func (m mapping) share() int64 {
	if m.shared || m.resident <= m.anonymous {
		return m.proportional + m.swapped
	}
	copied := float64(m.anonymous) / float64(m.resident)
	return int64(copied*float64(m.proportional)) + m.swapped
}

func parseShare(smaps io.Reader, counts func(device string, inode uint64) bool) (sum int64, _ error) {
	const device, inode = 3, 4 // of a mapping's first line
	var m mapping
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
			sum += m.share()
			fields := bytes.Fields(lines.Bytes())
			m = mapping{shared: len(fields) > inode && counts(string(fields[device]), uint64(number(fields[inode])))}
		}
	}
	return sum + m.share(), lines.Err()
}
