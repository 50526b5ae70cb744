package pidorigin

import (
	"fmt"
	"testing"
	"testing/fstest"

	"skerry.internal/npu"
)

func TestOrigins(t *testing.T) {
	proc := fstest.MapFS{}
	add := func(pid int, name string, parent, flags int, cgroup string) {
		proc[fmt.Sprint(pid, "/stat")] = &fstest.MapFile{Data: fmt.Appendf(nil, "%d (%s) S %d 0 0 0 -1 %d 0", pid, name, parent, flags)}
		proc[fmt.Sprint(pid, "/cgroup")] = &fstest.MapFile{Data: []byte(cgroup)}
	}
	add(1, "init", 0, 0, "")
	add(10, "runnerd-shim", 1, 0, "")
	add(11, ") S 1 ", 10, 0, "")
	add(12, "python", 11, 0, "")
	add(20, "containerd-shim", 1, 0, "")
	add(21, "python", 20, 0, "0::/skerry/ex_1")
	add(22, "python", 20, 0, "0::/docker/abc")
	add(23, "python", 1, flagExiting, "")
	add(24, "python", 99, 0, "")
	const unknown, own, outside = npu.OriginUnknown, npu.OriginOwn, npu.OriginOutside
	// The origins in the host's PID namespace, and in another.
	for pid, want := range map[int][2]npu.Origin{12: {own, own}, 21: {own, own}, 22: {outside, outside}, 20: {outside, unknown},
		23: {unknown, unknown}, 24: {unknown, unknown}, 99: {npu.OriginAbsent, unknown}} {
		for i, want := range want {
			f := Finder{proc: proc, self: 5, supervisor: "runnerd-shim", hostPIDs: i == 0}
			if got := f.Of(npu.Process{PID: pid, Name: "/usr/bin/python"}, "ex_1"); got != want {
				t.Errorf("process %d, host's PIDs %t: got %d, want %d", pid, f.hostPIDs, got, want)
			}
		}
	}
}

func FuzzProcessName(f *testing.F) {
	f.Add(") Z 1 (")
	f.Fuzz(func(t *testing.T, name string) {
		parseStat(name)
		if p, ok := parseStat("7 (" + name + ") S 3 0 0 0 -1 0 0"); !ok || p != (process{name: name, parent: 3}) {
			t.Errorf("got %+v", p)
		}
	})
}
