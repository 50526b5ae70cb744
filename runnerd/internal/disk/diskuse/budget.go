package diskuse

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/pause"
)

// The pause between two counts, in multiples of the last one's duration. It is short if the estimate may be far off.
const recountSoon, recountLater = 2, 50

// Budget is the part of a file system that the runner may use. The kernel does not enforce it, but another program
// may punish an excess, as the kubelet does. Without a limit or a percentage, it is the whole file system.
//
// The use of Dir is its last count, plus the file system's growth since then. Others' writes so count until the next one.
type Budget struct {
	Dir string
	// Limit is the most bytes in Dir, or 0.
	Limit int64
	// FreePercent of the file system's bytes and inodes are not available.
	FreePercent uint64

	// lifted ends the limit.
	lifted   atomic.Bool
	counting sync.Mutex // held during a count

	mu sync.Mutex
	// counted is the size of Dir, and diskUsed the file system's use at that time.
	counted, diskUsed int64
	ended             time.Time
	cost              time.Duration
}

func usedBytes(fs *unix.Statfs_t) int64 { return int64(fs.Blocks-fs.Bfree) * fs.Bsize }

// Statfs is like unix.Statfs, for a file system that ends where the budget does.
func (b *Budget) Statfs(path string, fs *unix.Statfs_t) error {
	if err := unix.Statfs(path, fs); err != nil {
		return err
	}
	b.restrict(fs)
	return nil
}

func (b *Budget) limited() bool { return b.Limit > 0 && !b.lifted.Load() }

func (b *Budget) restrict(fs *unix.Statfs_t) {
	fs.Bavail -= min(fs.Bavail, fs.Blocks/100*b.FreePercent)
	fs.Ffree -= min(fs.Ffree, fs.Files/100*b.FreePercent)
	if !b.limited() {
		return
	}
	left := uint64(max(b.Limit-b.estimate(fs), 0) / fs.Bsize)
	fs.Blocks = min(fs.Blocks, uint64(b.Limit/fs.Bsize))
	fs.Bfree = min(fs.Bfree, left)
	fs.Bavail = min(fs.Bavail, left)
}

func (b *Budget) estimate(fs *unix.Statfs_t) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(b.counted+usedBytes(fs)-b.diskUsed, 0)
}

// Excess returns the bytes by which Dir is over the limit, or 0. It counts before it returns more than 0.
func (b *Budget) Excess() int64 {
	var fs unix.Statfs_t
	if !b.limited() || unix.Statfs(b.Dir, &fs) != nil || b.estimate(&fs) <= b.Limit {
		return 0
	}
	return max(b.Count()-b.Limit, 0)
}

// Count measures Dir, unless there is no limit. It adds a block for each file, so that it is never below du's figure.
func (b *Budget) Count() int64 {
	b.counting.Lock()
	defer b.counting.Unlock()
	var fs unix.Statfs_t
	if !b.limited() || unix.Statfs(b.Dir, &fs) != nil {
		return 0
	}
	began, tree := time.Now(), countTree(b.Dir)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.counted, b.diskUsed = tree.Bytes+tree.Entries*fs.Bsize, usedBytes(&fs)
	b.ended, b.cost = time.Now(), time.Since(began)
	return b.counted
}

// Run repeats the count until ctx ends. Count must have been called.
func (b *Budget) Run(ctx context.Context) {
	for b.limited() && pause.For(ctx, brakeEvery) {
		var fs unix.Statfs_t
		if unix.Statfs(b.Dir, &fs) == nil && b.due(usedBytes(&fs)) {
			b.Count()
		}
	}
}

func (b *Budget) due(diskUsed int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	drift := max(diskUsed-b.diskUsed, b.diskUsed-diskUsed)
	if farOff := drift > max(b.Limit-b.counted, 0)/8; farOff {
		return time.Since(b.ended) >= recountSoon*b.cost
	}
	return time.Since(b.ended) >= max(recountLater*b.cost, time.Second)
}
