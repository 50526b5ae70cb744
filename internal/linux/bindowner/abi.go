package bindowner

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// kind is a group of system calls that take ids.
type kind int

const (
	changeOwner kind = iota
	setUser
	setGroup
	setFileUser
	setFileGroup
	setGroups
)

// idCall is a system call that the filter may report.
type idCall struct {
	kind kind
	// The arguments from first on are count ids. In changeOwner, those are a uid and a gid.
	first, count int
	// follows is set if a changeOwner takes a path, and follows a link at its end.
	follows bool
	// byDescriptor is set if a changeOwner takes no path.
	byDescriptor bool
}

var (
	chown     = idCall{kind: changeOwner, first: 1, count: 2, follows: true}
	lchown    = idCall{kind: changeOwner, first: 1, count: 2}
	fchown    = idCall{kind: changeOwner, first: 1, count: 2, byDescriptor: true}
	fchownat  = idCall{kind: changeOwner, first: 2, count: 2}
	setuid    = idCall{kind: setUser, count: 1}
	setreuid  = idCall{kind: setUser, count: 2}
	setresuid = idCall{kind: setUser, count: 3}
	setgid    = idCall{kind: setGroup, count: 1}
	setregid  = idCall{kind: setGroup, count: 2}
	setresgid = idCall{kind: setGroup, count: 3}
	setfsuid  = idCall{kind: setFileUser, count: 1}
	setfsgid  = idCall{kind: setFileGroup, count: 1}
	setgroups = idCall{kind: setGroups}
)

// isGroup reports whether the argument at an index is a gid.
func (c idCall) isGroup(index int) bool {
	return c.kind == setGroup || c.kind == setFileGroup || c.kind == changeOwner && index > c.first
}

// numbers are those of the calls that the tracer has a thread make.
type numbers struct {
	getpid, mmap, munmap, openat, close, prctl, capset, unshare uint64
	setresuid, setresgid, setfsuid, setfsgid, setgroups         uint64
}

// abi is one of the kernel's interfaces for system calls.
type abi struct {
	arch     uint32
	reported map[uint32]idCall
	numbers
	// NT_PRSTATUS has this many registers, of wordSize bytes each. The other fields are indexes there.
	registers, wordSize int
	args                [6]int
	// number selects a call before the thread enters the kernel.
	number, result, pc int
	// entered selects it afterwards. It is 0 on Arm, which has NT_ARM_SYSTEM_CALL instead.
	entered int
	// instruction is the size of the one that enters the kernel.
	instruction uint64
}

// abis returns the native interface, and that of 32-bit programs.
func abis() []*abi {
	if runtime.GOARCH == "arm64" {
		return []*abi{arm64(), arm()}
	}
	return []*abi{amd64(), i386()}
}

func amd64() *abi {
	return &abi{
		arch: unix.AUDIT_ARCH_X86_64,
		reported: map[uint32]idCall{92: chown, 93: fchown, 94: lchown, 260: fchownat, 105: setuid, 106: setgid, 113: setreuid, 114: setregid,
			116: setgroups, 117: setresuid, 119: setresgid, 122: setfsuid, 123: setfsgid},
		numbers: numbers{getpid: 39, mmap: 9, munmap: 11, openat: 257, close: 3, prctl: 157, capset: 126, unshare: 272,
			setresuid: 117, setresgid: 119, setfsuid: 122, setfsgid: 123, setgroups: 116},
		registers: 27, wordSize: 8, args: [6]int{14, 13, 12, 7, 9, 8}, number: 10, result: 10, pc: 16, entered: 15, instruction: 2,
	}
}

func arm64() *abi {
	return &abi{
		arch: unix.AUDIT_ARCH_AARCH64,
		reported: map[uint32]idCall{54: fchownat, 55: fchown, 143: setregid, 144: setgid, 145: setreuid, 146: setuid, 147: setresuid, 149: setresgid,
			151: setfsuid, 152: setfsgid, 159: setgroups},
		numbers: numbers{getpid: 172, mmap: 222, munmap: 215, openat: 56, close: 57, prctl: 167, capset: 91, unshare: 97,
			setresuid: 147, setresgid: 149, setfsuid: 151, setfsgid: 152, setgroups: 159},
		registers: 34, wordSize: 8, args: [6]int{0, 1, 2, 3, 4, 5}, number: 8, result: 0, pc: 32, instruction: 4,
	}
}

// compatible returns what i386 and Arm have in common. The calls below 198 take ids of 16 bits.
func compatible() *abi {
	return &abi{
		reported: map[uint32]idCall{182: chown, 95: fchown, 16: lchown, 23: setuid, 46: setgid, 70: setreuid, 71: setregid,
			164: setresuid, 170: setresgid, 138: setfsuid, 139: setfsgid,
			212: chown, 207: fchown, 198: lchown, 213: setuid, 214: setgid, 203: setreuid, 204: setregid,
			208: setresuid, 210: setresgid, 215: setfsuid, 216: setfsgid, 206: setgroups},
		numbers: numbers{getpid: 20, mmap: 192, munmap: 91, close: 6, prctl: 172, capset: 185,
			setresuid: 208, setresgid: 210, setfsuid: 215, setfsgid: 216, setgroups: 206},
		wordSize: 4, args: [6]int{0, 1, 2, 3, 4, 5},
	}
}

func i386() *abi {
	a := compatible()
	a.arch, a.reported[298], a.openat, a.unshare = unix.AUDIT_ARCH_I386, fchownat, 295, 310
	a.registers, a.number, a.result, a.pc, a.entered, a.instruction = 17, 6, 6, 12, 11, 2
	return a
}

func arm() *abi {
	a := compatible()
	a.arch, a.reported[325], a.openat, a.unshare = unix.AUDIT_ARCH_ARM, fchownat, 322, 337
	a.registers, a.number, a.result, a.pc, a.instruction = 18, 7, 0, 15, 4
	return a
}
