// Package owner records which daemon uses a data directory. The record is copied
// with the directory, which lets a daemon detect that it was started on a copy.
package owner

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"skerry.internal/proto/link"
	"skerry.internal/runnerd/journal"
)

const metaKey = "owner"

// Owner is one daemon process and its data directory.
type Owner struct {
	Host string `json:"host"`
	Boot string `json:"boot"`
	PID  int    `json:"pid"`
	// Started is in clock ticks since boot. It detects a reused PID.
	Started uint64 `json:"started"`
	Dir     string `json:"dir"`
	// Inode and Born identify the journal file. A rename keeps them; a copy does
	// not. Born is 0 if the file system has no birth times.
	Inode uint64 `json:"inode"`
	Born  int64  `json:"born"`
	// Portable means that it ran nothing on its host, and that other hosts mount Dir.
	Portable bool `json:"portable,omitempty"`
}

// Self describes this process as the owner of dir, whose journal must exist.
func Self(dir string) (Owner, error) {
	host, err := os.Hostname()
	if err != nil {
		return Owner{}, err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return Owner{}, err
	}
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, filepath.Join(dir, "journal.db"), 0, unix.STATX_INO|unix.STATX_BTIME, &st); err != nil {
		return Owner{}, fmt.Errorf("identify the journal: %w", err)
	}
	o := Owner{Host: host, Boot: string(boot), PID: os.Getpid(), Started: startTime(os.Getpid()), Dir: dir, Inode: st.Ino}
	if st.Mask&unix.STATX_BTIME != 0 {
		o.Born = st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
	}
	return o, nil
}

// startTime returns 0 for a process that has exited.
func startTime(pid int) uint64 {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0
	}
	stat, err := p.Stat()
	if err != nil || stat.State == "Z" {
		return 0
	}
	return stat.Starttime
}

// String names the daemon for an operator.
func (o Owner) String() string {
	return fmt.Sprintf("process %d on host %s with data_dir %s", o.PID, o.Host, o.Dir)
}

// Check reports whether the directory is a copy of the one that the previous owner
// used. It returns link.ErrDuplicate if that owner still runs on this host.
func (o Owner) Check(ctx context.Context, j *journal.Journal) (copied bool, err error) {
	text, err := j.Meta(ctx, metaKey)
	if err != nil || text == "" {
		return false, err
	}
	var last Owner
	if err := json.Unmarshal([]byte(text), &last); err != nil {
		return false, fmt.Errorf("read the owner of data_dir: %w", err)
	}
	// A cloned disk image keeps inodes, but boots as another host.
	copied = last.Inode != o.Inode || last.Born != o.Born || (last.Host != o.Host && last.Boot != o.Boot)
	if last.Portable && o.Portable { // only some NFS clients report birth times
		copied = last.Inode != o.Inode || last.Born != o.Born && last.Born != 0 && o.Born != 0
	}
	running := last.Boot == o.Boot && last.PID != o.PID && last.Started != 0 && startTime(last.PID) == last.Started
	if running && (copied || last.Dir != o.Dir) {
		return true, fmt.Errorf("%w: data_dir %s is a copy, and the original is in use by %s; stop that daemon first, or give this one its own name and an empty data_dir",
			link.ErrDuplicate, o.Dir, last)
	}
	return copied, nil
}

// Record makes o the owner.
func (o Owner) Record(ctx context.Context, j *journal.Journal) error {
	text, err := json.Marshal(o)
	if err != nil {
		return err
	}
	return j.SetMeta(ctx, map[string]string{metaKey: string(text)})
}
