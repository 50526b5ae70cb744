package main

import (
	"slices"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// version is the major and minor number of a Linux release.
type version [2]int

func (v version) after(other version) bool { return slices.Compare(v[:], other[:]) > 0 }

// kernels has the releases that the list of features is written for.
var kernels = map[string]version{"4.19": {4, 19}, "5.10": {5, 10}}

// feature is a use of a system call that Linux refuses before a certain release.
type feature struct {
	name  string
	since version
	call  uint32
	// when has the conditions on the call's arguments. Without any, the feature is this
	// call and all with a higher number: since 5.1, Linux numbers new calls in order.
	when []condition
	// refusal is the error of an older kernel.
	refusal unix.Errno
	// probe has harmless arguments that use the feature, and for which a kernel
	// that has the feature does not return refusal.
	probe arguments
}

type arguments [6]uintptr

// condition tests the lower 32 bits of an argument.
type condition struct {
	argument uint32
	test     bpf.JumpTest
	value    uint32
}

func is(argument, value uint32) condition { return condition{argument, bpf.JumpEqual, value} }

func hasAny(argument, bits uint32) condition { return condition{argument, bpf.JumpBitsSet, bits} }

// unused is a number that no file descriptor or process has.
const unused = 1 << 30

var features = []feature{
	{"pidfd_send_signal and later calls", version{5, 1}, unix.SYS_PIDFD_SEND_SIGNAL, nil, unix.ENOSYS, arguments{unused}},
	{"epoll_pwait2 and later calls", version{5, 11}, unix.SYS_EPOLL_PWAIT2, nil, unix.ENOSYS, arguments{unused}},

	seccompFlag("NEW_LISTENER", version{5, 0}, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER),
	seccompFlag("TSYNC_ESRCH", version{5, 7}, unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH),
	seccompFlag("WAIT_KILLABLE_RECV", version{5, 19}, unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV),
	value("SECCOMP_GET_NOTIF_SIZES", version{5, 0}, unix.SYS_SECCOMP, 0, unix.SECCOMP_GET_NOTIF_SIZES, unix.EINVAL, arguments{}),
	value("SECCOMP_IOCTL_NOTIF_SET_FLAGS", version{6, 6}, unix.SYS_IOCTL, 1, unix.SECCOMP_IOCTL_NOTIF_SET_FLAGS, unix.EINVAL, arguments{unused}),

	flags("FAN_REPORT_TID", version{4, 20}, unix.SYS_FANOTIFY_INIT, 0, unix.FAN_REPORT_TID, arguments{unix.FAN_CLOEXEC}),
	flags("FAN_REPORT_FID", version{5, 1}, unix.SYS_FANOTIFY_INIT, 0, unix.FAN_REPORT_FID, arguments{unix.FAN_CLOEXEC}),
	flags("FAN_REPORT_DFID_NAME", version{5, 9}, unix.SYS_FANOTIFY_INIT, 0, unix.FAN_REPORT_DFID_NAME, arguments{unix.FAN_CLOEXEC}),
	flags("FAN_REPORT_PIDFD", version{5, 15}, unix.SYS_FANOTIFY_INIT, 0, unix.FAN_REPORT_PIDFD, arguments{unix.FAN_CLOEXEC}),
	flags("FAN_REPORT_TARGET_FID", version{5, 17}, unix.SYS_FANOTIFY_INIT, 0, unix.FAN_REPORT_TARGET_FID, arguments{unix.FAN_CLOEXEC | unix.FAN_REPORT_DFID_NAME_TARGET}),
	flags("FAN_MARK_FILESYSTEM", version{4, 20}, unix.SYS_FANOTIFY_MARK, 1, unix.FAN_MARK_FILESYSTEM, arguments{unused, unix.FAN_MARK_ADD, unix.FAN_MODIFY}),

	value("P_PIDFD", version{5, 4}, unix.SYS_WAITID, 0, unix.P_PIDFD, unix.EINVAL, arguments{0, unused, 0, unix.WEXITED}),
	flags("PIDFD_THREAD", version{6, 9}, unix.SYS_PIDFD_OPEN, 1, unix.O_EXCL, arguments{unused}),
	socketOption("SO_PEERPIDFD", version{6, 5}, unix.SYS_GETSOCKOPT, unix.SO_PEERPIDFD),
	socketOption("SO_PASSPIDFD", version{6, 5}, unix.SYS_SETSOCKOPT, unix.SO_PASSPIDFD),

	flags("CLOSE_RANGE_CLOEXEC", version{5, 11}, unix.SYS_CLOSE_RANGE, 2, unix.CLOSE_RANGE_CLOEXEC, arguments{unused, unused}),
	flags("GRND_INSECURE", version{5, 6}, unix.SYS_GETRANDOM, 2, unix.GRND_INSECURE, arguments{}),
	flags("MFD_EXEC", version{6, 3}, unix.SYS_MEMFD_CREATE, 1, unix.MFD_EXEC, arguments{}),
	flags("MFD_NOEXEC_SEAL", version{6, 3}, unix.SYS_MEMFD_CREATE, 1, unix.MFD_NOEXEC_SEAL, arguments{}),
	value("PTRACE_GET_SYSCALL_INFO", version{5, 3}, unix.SYS_PTRACE, 0, unix.PTRACE_GET_SYSCALL_INFO, unix.EIO, arguments{0, unused}),
	value("MADV_COLD", version{5, 4}, unix.SYS_MADVISE, 2, unix.MADV_COLD, unix.EINVAL, arguments{}),
	value("MADV_PAGEOUT", version{5, 4}, unix.SYS_MADVISE, 2, unix.MADV_PAGEOUT, unix.EINVAL, arguments{}),
	value("MADV_POPULATE_READ", version{5, 14}, unix.SYS_MADVISE, 2, unix.MADV_POPULATE_READ, unix.EINVAL, arguments{}),
	value("MADV_POPULATE_WRITE", version{5, 14}, unix.SYS_MADVISE, 2, unix.MADV_POPULATE_WRITE, unix.EINVAL, arguments{}),
}

// flags describes new bits of an argument. It adds them to the probe.
func flags(name string, since version, call, argument, bits uint32, probe arguments) feature {
	probe[argument] |= uintptr(bits)
	return feature{name, since, call, []condition{hasAny(argument, bits)}, unix.EINVAL, probe}
}

// value describes a new value of an argument. It sets that value in the probe.
func value(name string, since version, call, argument, v uint32, refusal unix.Errno, probe arguments) feature {
	probe[argument] = uintptr(v)
	return feature{name, since, call, []condition{is(argument, v)}, refusal, probe}
}

func seccompFlag(name string, since version, bit uint32) feature {
	// WAIT_KILLABLE_RECV is valid only with a listener.
	probe := arguments{unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER}
	return flags("SECCOMP_FILTER_FLAG_"+name, since, unix.SYS_SECCOMP, 1, bit, probe)
}

func socketOption(name string, since version, call, option uint32) feature {
	f := value(name, since, call, 2, option, unix.ENOPROTOOPT, arguments{unused, unix.SOL_SOCKET})
	f.when = append(f.when, is(1, unix.SOL_SOCKET))
	return f
}

// newerThan returns the features that a kernel lacks.
func newerThan(kernel version) []feature {
	return slices.DeleteFunc(slices.Clone(features), func(f feature) bool { return !f.since.after(kernel) })
}

// refused reports whether the calling thread is refused the feature, or its whole system call.
func (f feature) refused() bool {
	p := f.probe
	_, _, errno := unix.Syscall6(uintptr(f.call), p[0], p[1], p[2], p[3], p[4], p[5])
	return errno == f.refusal || errno == unix.ENOSYS
}
