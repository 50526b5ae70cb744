package hostmemory

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// system is the directory that has proc and sys. It is "/" except in tests.
type system string

func (s system) proc(names ...string) string {
	return filepath.Join(string(s), "proc", filepath.Join(names...))
}

// figures is the text of a file with a name and a number on each line.
type figures string

// read returns no figures for a file that cannot be read.
func read(path ...string) figures {
	text, _ := os.ReadFile(filepath.Join(path...))
	return figures(text)
}

// number is for a file with one value. It returns 0 for any other.
func (f figures) number() int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(string(f)), 10, 64)
	return n
}

// sum adds the values of some names. Sizes are in bytes.
func (f figures) sum(names ...string) (total int64) {
	for line := range strings.Lines(string(f)) {
		i := strings.IndexAny(line, ": ")
		if i < 0 || !slices.Contains(names, line[:i]) {
			continue
		}
		value, kibibytes := strings.CutSuffix(line[i+1:], " kB\n")
		n := figures(value).number()
		if kibibytes {
			n <<= 10
		}
		total += n
	}
	return total
}

// cgroup is a directory in the hierarchy that has the memory controller.
type cgroup string

// cgroupsOf returns a process's cgroup and its ancestors, as far as they are visible.
func (s system) cgroupsOf(pid string) (chain []cgroup) {
	mount, path := filepath.Join(string(s), "sys/fs/cgroup"), ""
	for line := range strings.Lines(string(read(s.proc(pid, "cgroup")))) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
		controllers, own, _ := strings.Cut(line, ":")
		if slices.Contains(strings.Split(controllers, ","), "memory") {
			mount, path = filepath.Join(mount, "memory"), own
			break
		}
		if controllers == "" {
			path = own
		}
	}
	if path == "" {
		return nil
	}
	for dir := filepath.Join(mount, path); strings.HasPrefix(dir, mount); dir = filepath.Dir(dir) {
		if cgroup(dir).has("cgroup.procs") {
			chain = append(chain, cgroup(dir))
		}
	}
	return chain
}

func (c cgroup) has(file string) bool {
	_, err := os.Stat(filepath.Join(string(c), file))
	return err == nil
}

// limit is 0, or more than any host has, if there is none.
func (c cgroup) limit() int64 {
	return max(read(string(c), "memory.max").number(), read(string(c), "memory.limit_in_bytes").number())
}

// used leaves out what the kernel can reclaim without swap.
func (c cgroup) used() int64 {
	stat := read(string(c), "memory.stat")
	v1 := stat.sum("total_active_anon", "total_inactive_anon", "total_unevictable")
	return max(v1, stat.sum("active_anon", "inactive_anon", "unevictable", "kernel_stack", "pagetables", "slab_unreclaimable"))
}
