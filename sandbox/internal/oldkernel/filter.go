package main

import (
	"fmt"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// Offsets in struct seccomp_data.
const (
	callNumber    = 0
	architecture  = 4
	firstArgument = 16
)

var nativeArchitecture = map[string]uint32{"amd64": unix.AUDIT_ARCH_X86_64, "arm64": unix.AUDIT_ARCH_AARCH64}[runtime.GOARCH]

// hide takes the features from the calling thread, and checks that each is then refused.
func hide(hidden []feature) error {
	raw, err := bpf.Assemble(filter(hidden))
	if err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			return fmt.Errorf("set no_new_privs: %w", err)
		}
	}
	program := unix.SockFprog{Len: uint16(len(raw)), Filter: (*unix.SockFilter)(unsafe.Pointer(&raw[0]))}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return fmt.Errorf("load the seccomp filter: %w", errno)
	}
	for _, f := range hidden {
		if !f.refused() {
			return fmt.Errorf("the filter does not hide %s", f.name)
		}
	}
	return nil
}

// filter returns a program in which the first feature that matches decides.
// It allows all calls of 32-bit programs, which have other numbers.
func filter(hidden []feature) []bpf.Instruction {
	allow := bpf.RetConstant{Val: unix.SECCOMP_RET_ALLOW}
	program := []bpf.Instruction{
		bpf.LoadAbsolute{Off: architecture, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: nativeArchitecture, SkipTrue: 1},
		allow,
	}
	for _, f := range hidden {
		program = append(program, f.instructions()...)
	}
	return append(program, allow)
}

// instructions refuse a use of the feature. Any other call continues behind them.
func (f feature) instructions() []bpf.Instruction {
	callTest := bpf.JumpEqual
	if len(f.when) == 0 {
		callTest = bpf.JumpGreaterOrEqual
	}
	remaining := uint8(2*len(f.when) + 1)
	block := []bpf.Instruction{
		bpf.LoadAbsolute{Off: callNumber, Size: 4},
		bpf.JumpIf{Cond: callTest, Val: f.call, SkipFalse: remaining},
	}
	for _, c := range f.when {
		remaining -= 2
		block = append(block,
			bpf.LoadAbsolute{Off: firstArgument + 8*c.argument, Size: 4},
			bpf.JumpIf{Cond: c.test, Val: c.value, SkipFalse: remaining})
	}
	return append(block, bpf.RetConstant{Val: unix.SECCOMP_RET_ERRNO | uint32(f.refusal)})
}
