package seccomp

import (
	"slices"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// faked are the calls that fail where only one user and group are mapped.
var faked = []string{
	"chown", "lchown", "fchown", "fchownat", "capset", "setgroups",
	"setuid", "setgid", "setreuid", "setregid", "setresuid", "setresgid", "setfsuid", "setfsgid",
}

// ForRoot returns a profile for a sandbox with a root user, who may call chroot as sshd does.
// With fake, changes of user and owner, and new device nodes, succeed without an effect.
func ForRoot(profile *specs.LinuxSeccomp, fake bool) *specs.LinuxSeccomp {
	rules := []specs.LinuxSyscall{{Names: []string{"chroot"}, Action: specs.ActAllow}}
	if fake {
		rules = append(rules, deny(0, faked...))
		for _, kind := range []uint64{unix.S_IFCHR, unix.S_IFBLK} {
			rules = append(rules, when(deny(0, "mknod"), arg(1, specs.OpMaskedEqual, unix.S_IFMT, kind)),
				when(deny(0, "mknodat"), arg(2, specs.OpMaskedEqual, unix.S_IFMT, kind)))
		}
	}
	out := *profile
	out.Syscalls = slices.Concat(rules, profile.Syscalls)
	return &out
}
