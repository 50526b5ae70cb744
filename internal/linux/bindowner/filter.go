package bindowner

import (
	"maps"
	"math"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sudo"
	"skerry.internal/internal/linux/userns"
)

// Unreported as the sixth argument of a call keeps the filter from reporting it. No such call has six arguments.
const Unreported = 0x536b7279

// noID leaves an id as it is.
const noID = math.MaxUint32

// Offsets in struct seccomp_data.
const (
	offsetNumber = 0
	offsetArch   = 4
	offsetArgs   = 16
)

// selection says which calls a filter acts on. It always has the owners above an ordinary range.
type selection struct {
	// uid and gid are noID to select none.
	uid, gid uint32
	// lists selects every setgroups, whose ids are in memory.
	lists bool
	// ownersOnly leaves out the calls that set a thread's ids.
	ownersOnly bool
	// action is for uid and gid, and onLarge for the owners above an ordinary range.
	action, onLarge uint32
}

// LoadFilter adds the filter to the calling thread, and returns the descriptor for Watch. That is -1
// if the kernel cannot report calls.
func LoadFilter(owner *sudo.Owner) (int, error) {
	s := selection{uid: owner.UID, gid: owner.GID, lists: true, action: unix.SECCOMP_RET_USER_NOTIF, onLarge: unix.SECCOMP_RET_USER_NOTIF}
	if owner.GID == 0 {
		s.gid, s.lists = noID, false
	}
	listener, errno := load(s.program(), unix.SECCOMP_FILTER_FLAG_NEW_LISTENER)
	if lacksListener(errno) {
		if owner.HasNamesake() || !owner.HasWritable() {
			s.uid, s.gid = noID, noID
		}
		_, errno = load(s.withoutListener().program(), 0)
		listener = -1
	}
	if errno != 0 {
		return -1, os.NewSyscallError("seccomp", errno)
	}
	return listener, nil
}

// lacksListener recognizes EINVAL from Linux before 5.0, and EBUSY from a container whose runtime has a listener.
func lacksListener(errno unix.Errno) bool { return errno == unix.EINVAL || errno == unix.EBUSY }

// withoutListener lets a thread take the ordinary ids with the owner's numbers. It refuses to give a file
// to those, which would take it from the owner. Large owners are ignored, as in every writable root.
func (s selection) withoutListener() selection {
	return selection{uid: s.uid, gid: s.gid, ownersOnly: true, action: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM), onLarge: unix.SECCOMP_RET_ERRNO}
}

// CanReport reports whether this kernel has the listeners that translate the owner's ids.
func CanReport() bool {
	// The kernel checks the flags before it reads the missing filter.
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, 0)
	return errno == unix.EFAULT
}

func load(program []unix.SockFilter, flags uintptr) (int, unix.Errno) {
	filter := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&filter)))
	return int(fd), errno
}

// program reads no argument of the other calls, so the kernel can skip it for them.
func (s selection) program() []unix.SockFilter {
	program := []unix.SockFilter{loadWord(offsetArch)}
	for _, a := range abis() {
		body := s.forABI(a)
		program = append(program, jump(unix.BPF_JEQ, a.arch, 1, 0), unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JA, K: uint32(len(body))})
		program = append(program, body...)
	}
	return append(program, finish(unix.SECCOMP_RET_ALLOW))
}

// forABI has one block for the calls that have their ids in the same places, because a short filter loads faster.
func (s selection) forABI(a *abi) []unix.SockFilter {
	calls := slices.Sorted(maps.Keys(a.reported))
	body := []unix.SockFilter{loadWord(offsetNumber)}
	blocks := []unix.SockFilter{finish(unix.SECCOMP_RET_ALLOW)}
	starts := map[idCall]int{}
	for i, number := range calls {
		c := a.reported[number]
		c.follows, c.byDescriptor = false, false
		if _, known := starts[c]; !known {
			starts[c] = len(blocks)
			blocks = append(blocks, s.forCall(c)...)
		}
		body = append(body, jump(unix.BPF_JEQ, number, len(calls)-1-i+starts[c], 0))
	}
	return append(body, blocks...)
}

func (s selection) forCall(c idCall) []unix.SockFilter {
	allow, act := finish(unix.SECCOMP_RET_ALLOW), finish(s.action)
	block := []unix.SockFilter{loadWord(offsetArgs + 8*5), jump(unix.BPF_JEQ, Unreported, 0, 1), allow}
	if c.kind == setGroups && s.lists {
		return append(block, act)
	}
	if c.kind != changeOwner && s.ownersOnly {
		return append(block, allow)
	}
	for i := c.first; i < c.first+c.count; i++ {
		id := s.uid
		if c.isGroup(i) {
			id = s.gid
		}
		if id != noID {
			block = append(block, loadWord(offsetArgs+8*uint32(i)), jump(unix.BPF_JEQ, id, 0, 1), act)
		}
	}
	for i := c.first; i < c.first+c.count && c.kind == changeOwner; i++ {
		block = append(block, loadWord(offsetArgs+8*uint32(i)), jump(unix.BPF_JEQ, noID, 2, 0), jump(unix.BPF_JGE, userns.Size, 0, 1), finish(s.onLarge))
	}
	return append(block, allow)
}

func loadWord(offset uint32) unix.SockFilter {
	return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
}

func jump(test uint16, value uint32, ifTrue, ifFalse int) unix.SockFilter {
	return unix.SockFilter{Code: unix.BPF_JMP | test | unix.BPF_K, K: value, Jt: uint8(ifTrue), Jf: uint8(ifFalse)}
}

func finish(action uint32) unix.SockFilter {
	return unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: action}
}
