package seccomp

import (
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// WithoutSockets returns a profile that keeps a sandbox off the network namespace that it is in.
// Apply it last. The profile must deny io_uring, as all of this package do.
//
// Unix sockets are denied too: abstract ones belong to the network namespace, and no filter sees
// an address. Connected pairs remain, except those for datagrams, which can send to any address.
func WithoutSockets(profile *specs.LinuxSeccomp) *specs.LinuxSeccomp {
	const typeMask, callBind, callConnect = 0xf, 2, 3
	pair := func(kind uint64) specs.LinuxSyscall {
		return when(allow("socketpair"), arg(0, specs.OpEqualTo, unix.AF_UNIX, 0), arg(1, specs.OpMaskedEqual, typeMask, kind))
	}
	return preceded(profile, pair(unix.SOCK_STREAM), pair(unix.SOCK_SEQPACKET),
		deny(unix.EAFNOSUPPORT, "socket", "socketpair", "bind", "connect"),
		// With32Bit denies the calls that create sockets.
		when(deny(unix.EAFNOSUPPORT, "socketcall"), arg(0, specs.OpMaskedEqual, low32, callBind)),
		when(deny(unix.EAFNOSUPPORT, "socketcall"), arg(0, specs.OpMaskedEqual, low32, callConnect)))
}
