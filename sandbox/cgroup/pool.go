package cgroup

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strconv"
)

// memoryLimitFile returns the parent of the executions' memory cgroups and the name
// of its limit file.
func (l Layout) memoryLimitFile() (dir, file string) {
	if dir := l.V1[Memory]; dir != "" {
		return dir, "memory.limit_in_bytes"
	}
	return l.V2, "memory.max"
}

// MemoryLimit returns the lowest limit of the enclosing cgroups, such as that of a
// Slurm job, or math.MaxInt64.
func (l Layout) MemoryLimit() int64 {
	limit := int64(math.MaxInt64)
	for dir, file := l.memoryLimitFile(); len(dir) > 1; dir = filepath.Dir(dir) {
		words, _ := readWords(filepath.Join(dir, file)) // missing above the mount
		if n, err := strconv.ParseInt(cmp.Or(words...), 10, 64); err == nil {
			limit = min(limit, n)
		}
	}
	return limit
}

// WithMemoryPool returns a layout whose executions share a memory limit. The pool
// is named after the limit, so daemons in one cgroup cannot change each other's.
func (l Layout) WithMemoryPool(bytes int64) (Layout, error) {
	if !l.Has(Memory) {
		return l, fmt.Errorf("no memory cgroup: %s", l.Why[Memory])
	}
	limit := strconv.FormatInt(bytes, 10)
	parent, file := l.memoryLimitFile()
	dir := filepath.Join(parent, "pool-"+limit)
	err := os.MkdirAll(dir, 0o755)
	if err != nil {
		return l, err
	}
	l.pooled, l.V1 = true, maps.Clone(l.V1)
	if l.V1[Memory] != "" {
		l.V1[Memory] = dir
		err = os.WriteFile(filepath.Join(dir, "memory.use_hierarchy"), []byte("1"), 0)
	} else {
		l.V2 = dir
		err = enable(dir, l.V2Controllers)
	}
	if err != nil {
		return l, err
	}
	return l, os.WriteFile(filepath.Join(dir, file), []byte(limit), 0)
}

// MemoryPool returns the directory that WithMemoryPool has made, or "".
func (l Layout) MemoryPool() string {
	if !l.pooled {
		return ""
	}
	dir, _ := l.memoryLimitFile()
	return dir
}
