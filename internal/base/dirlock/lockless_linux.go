package dirlock

import (
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ReplaceFileLocks lets bbolt and SQLite open their files on a file system that refuses locks, such as
// Lustre with noflock. Neither can be configured to, so a seccomp filter makes every request for a file lock
// succeed, in this process and its children. None of them may rely on another lock than l.
// On other file systems, it does nothing.
func (l *Lock) ReplaceFileLocks() error {
	if !l.lockless {
		return nil
	}
	if err := grantLocks(); err != nil {
		return fmt.Errorf("%s has no file locks, and they cannot be emulated (%w); mount it with flock, or choose another directory", l.dir, err)
	}
	return nil
}

func grantLocks() error {
	const (
		load, equal     = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		number, command = 0, 24 // offsets in struct seccomp_data
	)
	filter := []unix.SockFilter{
		{Code: load, K: number},
		{Code: equal, K: unix.SYS_FLOCK, Jt: 5},
		{Code: equal, K: unix.SYS_FCNTL, Jf: 3},
		{Code: load, K: command},
		{Code: equal, K: unix.F_SETLK, Jt: 2},
		{Code: equal, K: unix.F_OFD_SETLK, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO}, // errno 0
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return errno
	}
	return nil
}

// SQLiteOptions returns URI parameters for a database in the directory that only this process opens.
// On a shared file system, they keep the WAL's index in memory. A mapped index would cost several
// requests to the lock server for each query, and raise SIGBUS at a quota.
func (l *Lock) SQLiteOptions() string {
	if l.shared {
		return "&vfs=unix-excl"
	}
	return ""
}
