package seccomp

import (
	"testing"

	"github.com/elastic/go-seccomp-bpf/arch"
	"golang.org/x/sys/unix"
)

func TestRulesApplyTo32BitCalls(t *testing.T) {
	for goarch, tables := range map[string][2]*arch.Info{"amd64": {arch.X86_64, arch.I386}, "arm64": {arch.AARCH64, arch.ARM}} {
		program, err := Compile(WithUserNamespaces(WithOwnersUpTo(With32Bit(Default()), 65536)), goarch)
		if err != nil {
			t.Fatal(err)
		}
		for _, table := range tables {
			want := func(result uint32, call string, args ...uint64) {
				t.Helper()
				if number, ok := table.SyscallNames[call]; ok {
					if got := evaluate(t, program, uint32(table.ID), uint32(number), args...); got != result {
						t.Errorf("%s %s %#x: got %#x, want %#x", table.Name, call, args, got, result)
					}
				}
			}
			for _, call := range denied {
				want(retErrno|eperm, call)
			}
			want(retAllow, "read")
			want(retAllow, "set_tls")
			want(retAllow, "socket", unix.AF_INET)
			want(retErrno|uint32(unix.EAFNOSUPPORT), "socket", unix.AF_ALG)
			want(retErrno|enosys, "socketcall", 1|1<<32)
			want(retAllow, "socketcall", 3)
			want(retAllow, "fchownat", 0, 0, 65536, low32)
			want(retAllow, "fchownat", 0, 0, 1<<64-1, 5)
			want(retErrno, "fchownat", 0, 0, 0, 65537)
			want(retErrno, "chown32", 0, 197609)
			for _, flag := range cloneNamespaces {
				result := uint32(retErrno | eperm)
				if flag == unix.CLONE_NEWUSER {
					result = retAllow
				}
				want(result, "clone", unix.CLONE_NEWUSER|flag)
				want(result, "setns", 3, unix.CLONE_NEWUSER|flag)
			}
		}
	}
}
