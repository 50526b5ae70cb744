//go:build !amd64

package sandboxinit

import "syscall"

const canLend = false

//go:nosplit
func cloneOnStack(_, _ uintptr, _ *leaderPlan) (int, syscall.Errno) { return 0, syscall.ENOSYS }
