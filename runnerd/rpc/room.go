package rpc

import (
	"math"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/host/hostmemory"
)

// roomEvery is how old the room that is told may be: it changes all the time, and
// each change is a message.
const roomEvery = 30 * time.Second

// The leader admits copies by the disk's free space, so a change of diskJump percent is reported within diskEvery.
const diskEvery, diskJump = time.Second, 2

// hostRoom reads the host's room now and then.
type hostRoom struct {
	now            *skerryv1.HostRoom
	read, diskRead time.Time
}

func (h *hostRoom) diskJumped(disk dataDisk) bool {
	if time.Since(h.diskRead) < diskEvery {
		return false
	}
	h.diskRead = time.Now()
	size, free := disk.space()
	return max(free, h.now.GetDiskFree())-min(free, h.now.GetDiskFree()) > size/100*diskJump
}

// dataDisk is the runner's part of the file system that has dir.
type dataDisk struct {
	store *cas.Store
	dir   string
}

// space returns zeros after an error.
func (d dataDisk) space() (size, free uint64) {
	var fs unix.Statfs_t
	if d.store.Statfs(d.dir, &fs) != nil {
		return 0, 0
	}
	return fs.Blocks * uint64(fs.Bsize), fs.Bavail * uint64(fs.Bsize)
}

func (h *hostRoom) get(disk dataDisk) *skerryv1.HostRoom {
	if h.now != nil && time.Since(h.read) < roomEvery && !h.diskJumped(disk) {
		return h.now
	}
	h.now, h.read = &skerryv1.HostRoom{}, time.Now()
	memory := hostmemory.FindAllocation()
	h.now.Memory, h.now.MemoryFree = uint64(memory.Size), uint64(memory.Free())
	h.now.Load, h.now.Cpus = loadAverage()
	h.now.Disk, h.now.DiskFree = disk.space()
	h.now.MemoryFree, h.now.DiskFree = hundredth(h.now.MemoryFree, h.now.Memory), hundredth(h.now.DiskFree, h.now.Disk)
	return h.now
}

// hundredth cuts a part down to whole hundredths.
func hundredth(part, whole uint64) uint64 {
	step := whole / 100
	if step == 0 {
		return part
	}
	return part / step * step
}

// loadAverage returns the host's load over the last minute and its CPUs. The load is rounded, so that
// an idle host reports nothing new.
func loadAverage() (load *float64, cpus uint32) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, 0
	}
	if average, err := proc.LoadAvg(); err == nil {
		load = new(math.Round(average.Load1*10) / 10)
	}
	stat, _ := proc.Stat() // empty after an error
	return load, uint32(len(stat.CPU))
}
