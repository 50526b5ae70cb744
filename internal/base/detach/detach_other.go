//go:build !linux

package detach

import (
	"syscall"
)

// WithParent is Session, because only Linux can signal a child when its parent ends.
func WithParent() *syscall.SysProcAttr { return Session() }
