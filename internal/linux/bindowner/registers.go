package bindowner

import (
	"encoding/binary"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// registers are those of a stopped thread.
type registers struct {
	abi  *abi
	data [34 * 8]byte
}

func readRegisters(tid int, known []*abi) (r registers, err error) {
	size, err := registerSet(unix.PTRACE_GETREGSET, tid, unix.NT_PRSTATUS, r.data[:])
	if err != nil {
		return r, err
	}
	for _, r.abi = range known {
		if r.abi.registers*r.abi.wordSize == size {
			return r, nil
		}
	}
	return r, fmt.Errorf("a thread has %d bytes of registers", size)
}

func (r *registers) write(tid int) error {
	_, err := registerSet(unix.PTRACE_SETREGSET, tid, unix.NT_PRSTATUS, r.data[:r.abi.registers*r.abi.wordSize])
	return err
}

func (r *registers) get(index int) uint64 {
	if r.abi.wordSize == 4 {
		return uint64(binary.LittleEndian.Uint32(r.data[4*index:]))
	}
	return binary.LittleEndian.Uint64(r.data[8*index:])
}

func (r *registers) set(index int, value uint64) {
	if r.abi.wordSize == 4 {
		binary.LittleEndian.PutUint32(r.data[4*index:], uint32(value))
	} else {
		binary.LittleEndian.PutUint64(r.data[8*index:], value)
	}
}

// result is that of the call that the thread is leaving.
func (r *registers) result() (uint64, unix.Errno) {
	const maxErrno = 4095
	value := r.get(r.abi.result)
	negated := -value
	if r.abi.wordSize == 4 {
		negated = uint64(uint32(negated))
	}
	if negated <= maxErrno {
		return 0, unix.Errno(negated)
	}
	return value, 0
}

// rewound takes the registers at the entry of a call, and returns those with which the thread makes it again.
func (r *registers) rewound() registers {
	const armStatus, thumb = 16, 0x20
	out, size := *r, r.abi.instruction
	if r.abi.arch == unix.AUDIT_ARCH_ARM && r.get(armStatus)&thumb != 0 {
		size = 2
	}
	out.set(r.abi.pc, r.get(r.abi.pc)-size)
	if r.abi.entered != 0 {
		out.set(r.abi.number, r.get(r.abi.entered))
	}
	return out
}

// replaceCall changes the call that a thread is entering.
func (r *registers) replaceCall(tid int, number uint64) error {
	if r.abi.entered == 0 {
		_, err := registerSet(unix.PTRACE_SETREGSET, tid, unix.NT_ARM_SYSTEM_CALL, binary.LittleEndian.AppendUint32(nil, uint32(number)))
		return err
	}
	changed := *r
	changed.set(r.abi.entered, number)
	return changed.write(tid)
}

// registerSet returns the number of bytes that it has transferred.
func registerSet(request, tid int, set uintptr, data []byte) (int, error) {
	vector := unix.Iovec{Base: &data[0]}
	vector.SetLen(len(data))
	err := ptrace(request, tid, set, unsafe.Pointer(&vector))
	return int(vector.Len), err
}

func ptrace(request, tid int, address uintptr, data unsafe.Pointer) error {
	if _, _, errno := unix.RawSyscall6(unix.SYS_PTRACE, uintptr(request), uintptr(tid), address, uintptr(data), 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// ptraceValue is ptrace for the requests whose data is a number.
func ptraceValue(request, tid int, value uintptr) error {
	if _, _, errno := unix.RawSyscall6(unix.SYS_PTRACE, uintptr(request), uintptr(tid), 0, value, 0, 0); errno != 0 {
		return errno
	}
	return nil
}
