package memwatch

import (
	"bytes"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// procDir is a sandbox's own /proc. It lists only the sandbox's processes, with the ids that init knows.
type procDir struct {
	fd  int
	buf []byte
	// open opens a file for reading.
	open func(name string) (fd int, _ error)
}

func newProcDir(fd int) *procDir {
	open := func(name string) (int, error) { return unix.Openat(fd, name, unix.O_RDONLY|unix.O_CLOEXEC, 0) }
	return &procDir{fd: fd, buf: make([]byte, 4096), open: open}
}

// read returns a file's content, which is valid until the next call. A process that has ended has empty files.
func (d *procDir) read(name string) []byte {
	fd, err := d.open(name)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	for {
		n, _ := unix.Pread(fd, d.buf, 0)
		if n < len(d.buf) {
			return d.buf[:max(n, 0)]
		}
		d.buf = make([]byte, 2*n) // status lists the process's groups before its sizes
	}
}

// list returns the numeric names in a directory.
func (d *procDir) list(name string) (numbers []string) {
	fd, err := unix.Openat(d.fd, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	for {
		n, _ := unix.ReadDirent(fd, d.buf)
		if n <= 0 {
			return numbers
		}
		_, _, names := unix.ParseDirent(d.buf[:n], -1, nil)
		for _, name := range names {
			if name[0] >= '0' && name[0] <= '9' {
				numbers = append(numbers, name)
			}
		}
	}
}

// identity is unique although process ids are reused.
type identity struct {
	pid   string
	start int64
}

// process has the counters of one process. Sizes are in bytes.
type process struct {
	identity
	parent string
	// dir has the files that describe its memory. It is a thread's if the main thread has exited.
	dir                     string
	ticks, faults, resident int64
	// size is all that it may use, including what it shares. anonymous, shared and tables are parts of that.
	size, anonymous, shared, tables int64
}

func (p process) anonymousOrSwapped() int64 { return p.size - p.shared - p.tables }

var pageSize = int64(os.Getpagesize())

// process reads a process's counters. It takes the sizes from known if they cannot have changed.
func (d *procDir) process(pid string, known map[identity]process) (p process, alive bool) {
	const state, parent, minorFaults, majorFaults, user, system, threads, start, resident = 0, 1, 7, 9, 11, 12, 17, 19, 21
	text := d.read(pid + "/stat")
	fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:])
	if len(fields) <= resident {
		return p, false
	}
	field := func(i int) int64 { return number(fields[i]) }
	p = process{identity: identity{pid, field(start)}, parent: string(fields[parent]), dir: pid,
		ticks: field(user) + field(system), faults: field(minorFaults) + field(majorFaults), resident: field(resident)}
	if fields[state][0] == 'Z' && field(threads) > 1 {
		if tasks := d.list(pid + "/task"); len(tasks) > 1 {
			p.dir = pid + "/task/" + tasks[1]
		}
	}
	if old, found := known[p.identity]; found && old.faults == p.faults && old.resident == p.resident && old.dir == p.dir {
		p.size, p.anonymous, p.shared, p.tables = old.size, old.anonymous, old.shared, old.tables
	} else {
		d.readSizes(&p)
	}
	return p, true
}

func (d *procDir) readSizes(p *process) {
	status := d.read(p.dir + "/status")
	value := func(key string) int64 {
		_, rest, _ := bytes.Cut(status, []byte("\n"+key+":")) // the kernel escapes a line end in the process's name
		return kilobytes(rest)
	}
	p.anonymous, p.shared, p.tables = value("RssAnon"), value("RssShmem"), value("VmPTE")
	p.size = p.anonymous + p.shared + p.tables + value("VmSwap")
}

// inParentsMemory reports whether a process runs in its parent's address space, as between vfork and exec.
// Both then report the same pages as their own. kcmp(2) would need the host's process ids, so this compares
// the counters. Those of a forked child differ, because it starts without its parent's mapped files.
func (d *procDir) inParentsMemory(child, parent process) bool {
	for range 3 { // other threads of the parent may allocate and free between the reads
		if first, own, last := d.statm(parent), d.statm(child), d.statm(parent); own.between(first, last) {
			return true
		}
	}
	return false
}

// counters are the numbers in /proc/PID/statm.
type counters [7]int64

func (d *procDir) statm(p process) (c counters) {
	fields := bytes.Fields(d.read(p.dir + "/statm"))
	for i := range min(len(c), len(fields)) {
		c[i] = number(fields[i])
	}
	return c
}

func (c counters) between(first, last counters) bool {
	for i, n := range c {
		if n < min(first[i], last[i]) || n > max(first[i], last[i]) {
			return false
		}
	}
	return true
}

// number returns 0 for any other text.
func number(text []byte) int64 {
	n, _ := strconv.ParseInt(string(text), 10, 64)
	return n
}

// kilobytes converts the start of a text such as "  12 kB" to bytes.
func kilobytes(text []byte) int64 {
	digits, _, _ := bytes.Cut(bytes.TrimLeft(text, " \t"), []byte(" "))
	return number(digits) << 10
}
