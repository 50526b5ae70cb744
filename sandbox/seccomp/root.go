package seccomp

import (
	"slices"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

var chowns = []string{"chown", "lchown", "fchown", "chown32", "lchown32", "fchown32"}

// faked are the calls that fail where only one user and group are mapped.
var faked = slices.Concat(chowns, []string{
	"fchownat", "capset", "setgroups", "setgroups32",
	"setuid", "setgid", "setreuid", "setregid", "setresuid", "setresgid", "setfsuid", "setfsgid",
	"setuid32", "setgid32", "setreuid32", "setregid32", "setresuid32", "setresgid32", "setfsuid32", "setfsgid32",
})

// ForRoot returns a profile for a sandbox with a root user, who may call chroot as sshd does.
// As under Docker, it may also list sockets as ss does, read the clock's state and use setarch --uname-2.6.
// With fake, changes of user and owner, and new device nodes, succeed without an effect.
func ForRoot(profile *specs.LinuxSeccomp, fake bool) *specs.LinuxSeccomp {
	const linux32, uname26 = 8, 0x20000
	rules := []specs.LinuxSyscall{
		allow("chroot", "adjtimex", "clock_adjtime", "clock_adjtime64"),
		when(allow("socket"), arg(0, specs.OpEqualTo, unix.AF_NETLINK, 0), arg(2, specs.OpEqualTo, unix.NETLINK_SOCK_DIAG, 0)),
		when(allow("personality"), arg(0, specs.OpMaskedEqual, low32&^linux32, uname26)),
	}
	if fake {
		rules = append(rules, deny(0, faked...))
		for _, kind := range []uint64{unix.S_IFCHR, unix.S_IFBLK} {
			rules = append(rules, when(deny(0, "mknod"), arg(1, specs.OpMaskedEqual, unix.S_IFMT, kind)),
				when(deny(0, "mknodat"), arg(2, specs.OpMaskedEqual, unix.S_IFMT, kind)))
		}
	}
	return preceded(profile, rules...)
}
