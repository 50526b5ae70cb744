//go:build unix

package detach

import (
	"syscall"
)

// Session gives a child a session of its own.
func Session() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
