// Package dirlock gives a directory to one process, among all hosts that mount it.
//
// The subdirectory .owner has one empty file, the token, whose name describes the owner. Taking,
// renewing and releasing the lock each rename the token. That is an atomic compare-and-swap on
// NFS and Lustre too, and it needs no free space.
//
// If the file system has locks that all hosts see, a token is valid while .owner.lock is locked.
// Otherwise it is a lease. Its owner renews it, and a kernel timer kills an owner that has
// failed to, even a stopped or blocked one, before another host may take over.
//
// Older releases know only the locks on raft.db, cas/lock and .lock, so the daemons take those too.
package dirlock

import "fmt"

// The entries that Acquire creates in a directory. They remain after Close.
const (
	TokenDir = ".owner"
	LockFile = ".owner.lock"
)

// Owner is the process that holds a directory.
type Owner struct {
	Host string
	PID  int
	// Local means that PID is a running process in the caller's PID namespace.
	Local bool
	// Remedy says how to get the directory, also if the owner's host has failed.
	Remedy string
}

// HeldError is returned by Acquire if the directory has an owner.
type HeldError struct {
	Dir string
	Owner
}

func (e *HeldError) Error() string {
	return fmt.Sprintf("%s is held by process %d on host %s; %s", e.Dir, e.PID, e.Host, e.Remedy)
}
