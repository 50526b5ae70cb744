package sandboxinit

import "syscall"

const canLend = true

// cloneOnStack starts a process that calls becomeChild on another stack.
func cloneOnStack(flags, stack uintptr, p *leaderPlan) (pid int, errno syscall.Errno)
