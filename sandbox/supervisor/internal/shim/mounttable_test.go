package shim

import (
	"slices"
	"testing"
)

const sampleMounts = `1 0 0:1 / / ro - ext4 x rw
2 1 0:1 / /workspace rw - ext4 x rw
3 1 0:1 / /dev ro - tmpfs x rw
4 3 0:1 / /dev/shm rw - tmpfs x rw
5 1 0:1 / /data ro master:3 - ext4 x rw
6 5 0:1 / /data/a\040b rw,noexec - nfs x rw
7 6 0:1 / /data/a\040b/deep rw - nfs x rw
8 5 0:1 / /data/auto rw - autofs x rw
9 8 0:1 / /data/auto/hidden rw - nfs x rw
10 8 0:1 / /data/auto rw - nfs x rw
11 5 0:1 / /data/auto2 rw - nfs x rw
12 5 0:1 / /data/sealed ro - nfs x rw
`

func TestMountTableLeaks(t *testing.T) {
	table, err := parseMountTable(sampleMounts)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, m := range table.leaks() {
		got = append(got, m.id+m.point)
	}
	if want := []string{"6/data/a b", "7/data/a b/deep", "10/data/auto", "11/data/auto2"}; !slices.Equal(got, want) {
		t.Errorf("leaks %q, want %q", got, want)
	}
	if !table.propagated() || table[:4].propagated() {
		t.Error("only /data receives host mounts")
	}
}

func FuzzMountTable(f *testing.F) {
	f.Add(sampleMounts)
	f.Fuzz(func(t *testing.T, text string) {
		table, _ := parseMountTable(text)
		for _, m := range table.leaks() {
			if m.has("ro") {
				t.Errorf("read-only mount %q is reported", m.point)
			}
		}
	})
}
