package pod

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"skerry.internal/config"
	"skerry.internal/runnerd"
)

const (
	// limitVariable has the container's limits.ephemeral-storage in bytes. Without a limit, it has what the node offers.
	// It is not a flag or a key, because an older image must be able to ignore it.
	limitVariable = "POD_EPHEMERAL_STORAGE"
	// kubeletFile is in every container, and is stored on the kubelet's file system.
	kubeletFile = "/etc/hosts"
	// logBytes covers the container's logs, which count toward the limit. By default, the kubelet keeps five of 10 MiB.
	logBytes = 64 << 20
)

// DiskDefaults changes the defaults of a runner whose data is in dir, so that the kubelet has no reason to evict it.
func DiskDefaults(store *runnerd.Store, dir string) {
	var own, kubelet unix.Stat_t
	var fs unix.Statfs_t
	if unix.Stat(dir, &own) != nil || unix.Stat(kubeletFile, &kubelet) != nil || own.Dev != kubelet.Dev || unix.Statfs(dir, &fs) != nil {
		return
	}
	limit, _ := strconv.ParseUint(os.Getenv(limitVariable), 10, 63) // only pilots have it
	applyLimits(store, limit, fs.Blocks*uint64(fs.Bsize), fs.Bavail*uint64(fs.Bsize))
}

// applyLimits takes the size and the free space of the node's disk.
//
// By default, the kubelet evicts below 15% free if images share its disk, and otherwise below 10%. A pod cannot read that
// setting. But it would not have started below the threshold, so this assumes the highest usual one that is not passed.
func applyLimits(store *runnerd.Store, limit, size, free uint64) {
	for _, percent := range []uint64{5, 10, 15} {
		if free > size/100*percent {
			store.MinFreePercent = percent
		}
	}
	if limit == 0 || limit >= size-size/100*store.MinFreePercent {
		return
	}
	store.DiskLimit = config.Bytes(limit - min(limit/20, logBytes))
	store.MinFree = min(store.MinFree, config.Bytes(limit/5))
}
