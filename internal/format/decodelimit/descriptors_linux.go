package decodelimit

import "syscall"

// Descriptors returns the process's limit of open files divided by share, but no more than most.
func Descriptors(share, most uint64) int64 {
	files := syscall.Rlimit{Cur: share * most}
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) // it cannot fail
	return int64(min(files.Cur/share, most))
}
