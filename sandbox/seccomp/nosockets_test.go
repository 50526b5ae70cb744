package seccomp

import (
	"testing"

	"github.com/elastic/go-seccomp-bpf/arch"
	"golang.org/x/sys/unix"
)

func TestI7WithoutSockets(t *testing.T) {
	cases := []struct {
		call    string
		args    []uint64
		allowed bool
	}{
		{"socket", []uint64{unix.AF_INET, unix.SOCK_STREAM}, false},
		{"socket", []uint64{unix.AF_INET6, unix.SOCK_DGRAM}, false},
		{"socket", []uint64{unix.AF_UNIX, unix.SOCK_STREAM}, false},
		{"socket", []uint64{unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_SOCK_DIAG}, false},
		{"socketpair", []uint64{unix.AF_UNIX, unix.SOCK_STREAM | unix.SOCK_CLOEXEC}, true},
		{"socketpair", []uint64{unix.AF_UNIX, unix.SOCK_SEQPACKET}, true},
		{"socketpair", []uint64{unix.AF_UNIX, unix.SOCK_DGRAM | unix.SOCK_NONBLOCK}, false},
		{"socketpair", []uint64{unix.AF_UNIX, unix.SOCK_RAW}, false},
		{"socketpair", []uint64{unix.AF_TIPC, unix.SOCK_STREAM}, false},
		{"bind", nil, false},
		{"connect", nil, false},
		{"sendmsg", nil, true},
		{"io_uring_setup", nil, false},
		{"socketcall", []uint64{1}, false},
		{"socketcall", []uint64{2}, false},
		{"socketcall", []uint64{3}, false},
		{"socketcall", []uint64{8}, false},
		{"socketcall", []uint64{16}, true}, // sendmsg
	}
	for info, goarch := range map[*arch.Info]string{arch.X86_64: "amd64", arch.I386: "amd64", arch.AARCH64: "arm64", arch.ARM: "arm64"} {
		program, err := Compile(WithoutSockets(ForRoot(With32Bit(WithPtrace()), true)), goarch)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range cases {
			number, exists := info.SyscallNames[c.call]
			if !exists && c.call == "socketcall" {
				continue
			}
			if got := evaluate(t, program, uint32(info.ID), uint32(number), c.args...); (got == retAllow) != c.allowed {
				t.Errorf("%s: %s%v returns %#x", info.Name, c.call, c.args, got)
			}
		}
	}
}
