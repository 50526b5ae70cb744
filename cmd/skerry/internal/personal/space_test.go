package personal

import (
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestShortageNamesTheDirectoryAndTheSpace(t *testing.T) {
	file := t.TempDir() + "/" + storageFile
	os.WriteFile(file, []byte("store: {min_free: 1GiB}"), 0o600)
	for want, d := range map[string]disk{
		"": {bytes: 1 << 30, inodes: 1000},
		"/up has 200.0 MiB free, and new work needs more than 1.0 GiB": {bytes: 200 << 20, inodes: 1000},
		"/up has 7 free inodes":                                 {bytes: 1 << 30, inodes: 7},
		"quota exceeded), and its file system has 1.0 TiB free": {bytes: 1 << 40, inodes: 1000, refusal: syscall.EDQUOT},
	} {
		got := d.shortage("/up", reserveIn(file))
		if !strings.Contains(got, want) || (got == "") != (want == "") || NeedsDirectory(got) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
