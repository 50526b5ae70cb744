package bindowner

import (
	"encoding/binary"
	"math"
	"unsafe"

	"golang.org/x/sys/unix"
)

// scratchSize holds the longest list of groups.
const scratchSize = 4 * maxGroups

// thread is a stopped thread that makes system calls for the tracer, with its signals blocked.
// After a failure of ptrace, its methods do nothing and its calls fail.
type thread struct {
	tracer *tracer
	tid    int
	taken  taken
	// entry has the registers at the entry of the thread's own call.
	entry   registers
	signals uint64
	// scratch is the address of the tracer's memory in the thread, or 0.
	scratch uint64
	err     error
}

func (tr *tracer) hold(tid int) *thread {
	t := &thread{tracer: tr, tid: tid, taken: tr.followed[tid].taken, entry: registers{abi: tr.abis[0]}}
	all := uint64(math.MaxUint64)
	t.err = ptrace(unix.PTRACE_GETSIGMASK, tid, 8, unsafe.Pointer(&t.signals))
	if t.err == nil {
		t.err = ptrace(unix.PTRACE_SETSIGMASK, tid, 8, unsafe.Pointer(&all))
	}
	return t
}

// step runs the thread until it enters or leaves a call. After a SIGSTOP, it stops when it is released.
func (t *thread) step() {
	for signal := 0; t.err == nil; {
		var e event
		if t.err = unix.PtraceSyscall(t.tid, signal); t.err != nil {
			return
		}
		e, t.err = t.tracer.await(t.tid)
		if e.status.StopSignal() == callStop {
			return
		}
		signal = 0
		if e.cause() == 0 {
			signal = int(e.status.StopSignal())
		}
	}
}

// cancelCall takes the thread from the entry of its own call to the exit, without making the call.
func (t *thread) cancelCall() {
	if t.err == nil {
		var entry registers
		if entry, t.err = readRegisters(t.tid, t.tracer.abis); t.err == nil {
			t.entry = entry
			t.err = entry.replaceCall(t.tid, entry.abi.getpid)
		}
	}
	t.step()
}

func (t *thread) numbers() *numbers { return &t.entry.abi.numbers }

// call makes a system call, which is not reported.
func (t *thread) call(number uint64, args ...uint64) (uint64, unix.Errno) {
	if t.err != nil {
		return 0, unix.ESRCH
	}
	all := [6]uint64{5: Unreported}
	copy(all[:], args)
	r := t.entry.rewound()
	r.set(r.abi.number, number)
	for i, value := range all {
		r.set(r.abi.args[i], value)
	}
	t.err = r.write(t.tid)
	t.step()
	t.step()
	if t.err == nil {
		r, t.err = readRegisters(t.tid, t.tracer.abis)
	}
	if t.err != nil {
		return 0, unix.ESRCH
	}
	return r.result()
}

// do is call without the result.
func (t *thread) do(number uint64, args ...uint64) error {
	if _, errno := t.call(number, args...); errno != 0 {
		return errno
	}
	return nil
}

func (t *thread) prctl(args ...uint64) (uint64, unix.Errno) {
	return t.call(t.numbers().prctl, args...)
}

// store returns the address of a copy of words in the thread, which is valid until the next store.
// After a failure it returns 0, for which a call fails. The stack of a goroutine has no room for this.
func (t *thread) store(words ...uint32) uint64 {
	if t.scratch == 0 {
		t.scratch, _ = t.call(t.numbers().mmap, 0, scratchSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS, math.MaxUint64, 0)
	}
	var data []byte
	for _, word := range words {
		data = binary.LittleEndian.AppendUint32(data, word)
	}
	if _, err := unix.PtracePokeData(t.tid, uintptr(t.scratch), data); err != nil {
		return 0
	}
	return t.scratch
}

// load reads words of the thread's memory.
func (t *thread) load(address uint64, count int) ([]uint32, error) {
	data, words := make([]byte, 4*count), make([]uint32, count)
	if _, err := unix.PtracePeekData(t.tid, uintptr(address), data); err != nil {
		return nil, err
	}
	for i := range words {
		words[i] = binary.LittleEndian.Uint32(data[4*i:])
	}
	return words, nil
}

// finishCall releases the thread, with a result for its own call.
func (t *thread) finishCall(result uint64, errno unix.Errno) {
	if errno != 0 {
		result = -uint64(errno)
	}
	r := t.entry
	r.set(r.abi.result, result)
	t.release(r)
}

// repeatCall releases the thread, which then makes its own call.
func (t *thread) repeatCall() { t.release(t.entry.rewound()) }

func (t *thread) release(r registers) {
	if t.scratch != 0 {
		_ = t.do(t.numbers().munmap, t.scratch, scratchSize) // it would only stay unused
	}
	if t.err == nil {
		t.err = r.write(t.tid)
	}
	if t.err == nil {
		t.err = ptrace(unix.PTRACE_SETSIGMASK, t.tid, 8, unsafe.Pointer(&t.signals))
	}
	if t.err == nil { // otherwise it has ended
		t.tracer.followed[t.tid] = follower{taken: t.taken}
		t.tracer.resume(t.tid, 0)
	}
}
