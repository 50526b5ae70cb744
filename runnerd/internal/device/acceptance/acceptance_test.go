package acceptance

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"skerry.internal/npu"
)

const trace = `12 access("\x2f\x62", R_OK) = -1 ENOENT (No such file or directory)
13 openat(AT_FDCWD, "\x2f\x61", O_RDONLY <unfinished ...>
13 execve("\x61", ["\x2f\x63"], 0x7ffd) = 0
13 stat("\x2f\x0a", {st_mode=S_IFREG}) = 0
12 access("\x2f\x62", R_OK) = 0
`

func FuzzTracedPaths(f *testing.F) {
	if got := tracedPaths(strings.NewReader(trace)); !slices.Equal(got, []string{"/a", "/b"}) {
		f.Errorf("%q", got)
	}
	f.Add(trace)
	f.Fuzz(func(t *testing.T, log string) {
		for _, path := range tracedPaths(strings.NewReader(log)) {
			if !strings.HasPrefix(path, "/") || strings.Contains(path, "\n") {
				t.Errorf("%q", path)
			}
		}
	})
}

func TestSelectionCountsAsTheHostDoes(t *testing.T) {
	gpus := []npu.Device{{ID: "0", Kind: "nvidia", Bus: "c"}, {ID: "1", Kind: "nvidia", Bus: "b"}, {ID: "2", Kind: "nvidia", Bus: "a"}}
	if got := selection(gpus[:2], gpus); got["CUDA_VISIBLE_DEVICES"] != "2,1" {
		t.Error(got)
	}
	chips := []npu.Device{{ID: "0", Kind: "ascend", Node: t.TempDir() + "/denied"}, {ID: "1", Kind: "ascend", Node: "/dev/null"}, {ID: "2", Kind: "ascend", Node: "/dev/null"}}
	if got := selection(chips[2:], chips); !maps.Equal(got, map[string]string{"ASCEND_RT_VISIBLE_DEVICES": "1"}) {
		t.Error(got)
	}
}
