package detach

import (
	"syscall"
)

// Session gives a child a process group of its own.
func Session() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}
