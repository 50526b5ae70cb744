package seccomp

import (
	"slices"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// With32Bit returns a profile whose rules also apply to i386 and 32-bit Arm programs, which are
// otherwise killed.
func With32Bit(profile *specs.LinuxSeccomp) *specs.LinuxSeccomp {
	// socketcall has its arguments in memory, where no filter sees a socket's family.
	const socket, socketpair = 1, 8
	out := preceded(profile, deny(unix.EPERM, "vm86", "vm86old", "pciconfig_iobase", "pciconfig_read", "pciconfig_write"),
		when(deny(unix.ENOSYS, "socketcall"), arg(0, specs.OpMaskedEqual, low32, socket)),
		when(deny(unix.ENOSYS, "socketcall"), arg(0, specs.OpMaskedEqual, low32, socketpair)))
	out.Architectures = slices.Concat(profile.Architectures, []specs.Arch{specs.ArchX86, specs.ArchARM})
	return out
}

// WithOwnersUpTo returns a profile in which a change to a higher owner or group succeeds without
// an effect. tar would otherwise fail on an archive from a machine with larger ids.
func WithOwnersUpTo(profile *specs.LinuxSeccomp, highest uint32) *specs.LinuxSeccomp {
	above := func(index uint, names ...string) specs.LinuxSyscall {
		return when(deny(0, names...), arg(index, specs.OpGreaterThan, uint64(highest), 0), arg(index, specs.OpLessThan, low32, 0)) // -1 keeps an id
	}
	return preceded(profile, above(1, chowns...), above(2, chowns...), above(2, "fchownat"), above(3, "fchownat"))
}

// WithUserNamespaces returns a profile in which clone can make a user namespace, and setns can
// enter one. Such a namespace can own no other kind, and mounts stay denied.
func WithUserNamespaces(profile *specs.LinuxSeccomp) *specs.LinuxSeccomp {
	var kinds uint64
	for _, flag := range cloneNamespaces {
		kinds |= flag
	}
	return preceded(profile, when(allow("clone"), arg(0, specs.OpMaskedEqual, kinds, unix.CLONE_NEWUSER)),
		when(allow("setns"), arg(1, specs.OpEqualTo, unix.CLONE_NEWUSER, 0)))
}

// WithUnshare returns a profile in which unshare can make a user namespace, but no other kind.
func WithUnshare(profile *specs.LinuxSeccomp) *specs.LinuxSeccomp {
	return preceded(profile, when(allow("unshare"), arg(0, specs.OpEqualTo, unix.CLONE_NEWUSER, 0)))
}

// preceded returns a copy of profile in which rules come first.
func preceded(profile *specs.LinuxSeccomp, rules ...specs.LinuxSyscall) *specs.LinuxSeccomp {
	out := *profile
	out.Syscalls = slices.Concat(rules, profile.Syscalls)
	return &out
}

func allow(names ...string) specs.LinuxSyscall {
	return specs.LinuxSyscall{Names: names, Action: specs.ActAllow}
}
