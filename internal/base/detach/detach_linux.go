package detach

import (
	"syscall"
)

// WithParent is like Session, but the child gets SIGTERM when this process ends.
func WithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
}
