package bindowner

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/elastic/go-seccomp-bpf/arch"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

var tables = map[*arch.Info]*abi{arch.X86_64: amd64(), arch.I386: i386(), arch.AARCH64: arm64(), arch.ARM: arm()}

func TestNumbersAreTheKernels(t *testing.T) {
	byName := map[string]idCall{"chown": chown, "lchown": lchown, "fchown": fchown, "fchownat": fchownat, "setuid": setuid, "setreuid": setreuid, "setresuid": setresuid,
		"setgid": setgid, "setregid": setregid, "setresgid": setresgid, "setfsuid": setfsuid, "setfsgid": setfsgid, "setgroups": setgroups}
	for table, a := range tables {
		if a.arch != uint32(table.ID) {
			t.Errorf("%s has the id %x", table.Name, a.arch)
		}
		for number, name := range table.SyscallNumbers {
			want, takesIDs := byName[strings.TrimSuffix(name, "32")]
			if a.wordSize == 4 && name == "setgroups" { // its list has ids of 16 bits
				takesIDs = false
			}
			if got, reported := a.reported[uint32(number)]; reported != takesIDs || reported && got != want {
				t.Errorf("%s of %s is %+v", name, table.Name, got)
			}
		}
		for name, number := range map[string]uint64{"getpid": a.getpid, "mmap": a.mmap, "munmap": a.munmap, "openat": a.openat, "close": a.close, "prctl": a.prctl, "capset": a.capset,
			"unshare": a.unshare, "setresuid": a.setresuid, "setresgid": a.setresgid, "setfsuid": a.setfsuid, "setfsgid": a.setfsgid, "setgroups": a.setgroups} {
			for _, newer := range []string{name + "32", name + "2"} {
				if _, exists := table.SyscallNames[newer]; exists && newer != "openat2" {
					name = newer
				}
			}
			if got := table.SyscallNumbers[int(number)]; got != name {
				t.Errorf("%s of %s has the number of %s", name, table.Name, got)
			}
		}
	}
}

func TestFilterSelectsOnlyCallsThatNameTheOwner(t *testing.T) {
	s := selection{uid: 1000, gid: 100, lists: true, action: unix.SECCOMP_RET_USER_NOTIF, onLarge: unix.SECCOMP_RET_USER_NOTIF}
	var program []bpf.Instruction
	for _, in := range s.program() {
		program = append(program, bpf.RawInstruction{Op: in.Code, Jt: in.Jt, Jf: in.Jf, K: in.K}.Disassemble())
	}
	vm, err := bpf.NewVM(program)
	if err != nil {
		t.Fatal(err)
	}
	random, values := rand.New(rand.NewPCG(1, 0)), []uint32{0, 7, 100, 1000, 65535, 65536, noID - 1, noID, Unreported}
	for _, a := range abis() {
		for i := range uint32(50_000) {
			var args [6]uint32
			data := make([]byte, 64)
			binary.BigEndian.PutUint32(data[offsetNumber:], i%500) // the machine loads words in that order
			binary.BigEndian.PutUint32(data[offsetArch:], a.arch)
			for j := range args {
				args[j] = values[random.IntN(len(values))]
				binary.BigEndian.PutUint32(data[offsetArgs+8*j:], args[j])
			}
			c, takesIDs := a.reported[i%500]
			want := takesIDs && args[5] != Unreported && namesOwner(c, args[c.first:c.first+c.count])
			if got, err := vm.Run(data); err != nil || (got == unix.SECCOMP_RET_USER_NOTIF) != want || !want && got != unix.SECCOMP_RET_ALLOW {
				t.Fatalf("call %d of %x with %v: %x, %v", i%500, a.arch, args, got, err)
			}
		}
	}
}

func namesOwner(c idCall, ids []uint32) bool {
	switch c.kind {
	case changeOwner:
		return ids[0] == 1000 || ids[1] == 100 || slices.ContainsFunc(ids, func(id uint32) bool { return id > 65535 && id != noID })
	case setUser, setFileUser:
		return slices.Contains(ids, 1000)
	case setGroup, setFileGroup:
		return slices.Contains(ids, 100)
	default:
		return true
	}
}

func TestWithoutAListenerNoCallWithTheOwnersIDsIsFaked(t *testing.T) {
	const refuse, ignore = unix.SECCOMP_RET_ERRNO | int(unix.EPERM), unix.SECCOMP_RET_ERRNO
	for _, uid := range []uint32{1000, 1 << 20} {
		var program []bpf.Instruction
		for _, in := range (selection{uid: uid, gid: 100, lists: true}).withoutListener().program() {
			program = append(program, bpf.RawInstruction{Op: in.Code, Jt: in.Jt, Jf: in.Jf, K: in.K}.Disassemble())
		}
		vm, err := bpf.NewVM(program)
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range abis() {
			for number, c := range a.reported {
				for ids, want := range map[[2]uint32]int{{uid, noID}: refuse, {noID, 100}: refuse, {1 << 21, 100}: refuse,
					{1 << 21, 7}: ignore, {7, 1 << 21}: ignore, {100, noID}: unix.SECCOMP_RET_ALLOW} {
					if c.kind != changeOwner {
						want = unix.SECCOMP_RET_ALLOW
					}
					data := make([]byte, 64)
					for offset, word := range map[int]uint32{offsetNumber: number, offsetArch: a.arch, offsetArgs + 8*c.first: ids[0], offsetArgs + 8*c.first + 8: ids[1]} {
						binary.BigEndian.PutUint32(data[offset:], word)
					}
					if got, err := vm.Run(data); err != nil || got != want {
						t.Errorf("call %d of %x with %v: %x, %v", number, a.arch, ids, got, err)
					}
				}
			}
		}
	}
}
