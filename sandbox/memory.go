package sandbox

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Memory returns the host's memory in bytes, or the limit of an enclosing cgroup if
// that is lower.
func (h *Host) Memory() (int64, error) {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0, fmt.Errorf("read memory size: %w", err)
	}
	return min(int64(info.Totalram)*int64(info.Unit), h.layout.MemoryLimit()), nil
}

// LimitMemory limits all sandboxes together. Call it once, before Command.
func (h *Host) LimitMemory(bytes int64) error {
	layout, err := h.layout.WithMemoryPool(bytes)
	if err == nil {
		h.layout = layout
	}
	return err
}

// MemoryCgroup returns the directory that LimitMemory has made, or "".
func (h *Host) MemoryCgroup() string { return h.layout.MemoryPool() }
