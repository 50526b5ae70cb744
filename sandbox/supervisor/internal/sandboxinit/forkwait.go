//go:build amd64 || arm64

package sandboxinit

import "syscall"

// forkAndWait clones the process, and returns only in the child or on failure. The parent exits
// when the child has ended. It is written in assembly because a child with CLONE_VM overwrites
// the stack, so the parent can use nothing but registers.
func forkAndWait(flags uintptr) (errno syscall.Errno)
