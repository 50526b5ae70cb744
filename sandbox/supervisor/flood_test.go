package supervisor

import (
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/sandbox/supervisor/internal/execdir"
)

// F13: endless output and an endless line cost neither memory nor disk.
//
//skerry:test slow
func TestF13Floods(t *testing.T) {
	t.Parallel()
	for name, argv := range map[string][]string{
		"yes":                   {"timeout", "1", "yes"},
		"100 MB without a line": {"head", "-c", "100000000", "/dev/zero"},
		"many tiny writes":      {"timeout", "1", "sh", "-c", "while :; do echo -n a; echo -n b >&2; done"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, argv...)
			f.spec.Log = LogLimits{HeadBytes: 1 << 20, TailBytes: 2 << 20, SegmentBytes: 512 << 10}
			e := f.run(t)
			if e.Kind != KindExited || e.Log.TotalBytes == 0 {
				t.Fatalf("got %+v", e)
			}
			segments, err := os.ReadDir(filepath.Join(f.dir, execdir.LogDir))
			var size int64
			for _, segment := range segments {
				info, err := segment.Info()
				if err != nil {
					t.Fatal(err)
				}
				size += info.Size()
			}
			if err != nil || size == 0 || size > 5<<20 {
				t.Errorf("%d bytes on disk, %v", size, err)
			}
			// The largest process is the command, init or bwrap; the shim's own
			// peak is looked at in TestIdleShimIsSmall.
			t.Logf("%d bytes, %d dropped", e.Log.TotalBytes, e.Log.DroppedBytes)
		})
	}
}
