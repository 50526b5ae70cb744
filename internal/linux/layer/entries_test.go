package layer

import (
	"archive/tar"
	"strings"
	"testing"
)

func TestUnusualEntriesUnpackAsInContainerd(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		device := typed(tar.TypeChar, "device", "")
		device.Devmajor = 1
		lower := s.unpack(t, archive(t, regular("gone", ""), regular("gone-too", ""), regular("kept", "")))
		top := s.unpack(t, archive(t, device, typed(tar.TypeLink, "device-link", "./device"), regular("dir/../cleaned", ""),
			typed(tar.TypeChar, "gone", ""), typed(tar.TypeLink, "gone-too", "gone"), typed(tar.TypeSymlink, "lib", "usr/lib"), regular("lib/sub/file", "")))
		got := inside(t, s.root(t, top, lower), "list")
		for name, want := range map[string]bool{"kept": true, "cleaned": true, "usr/lib/sub/file": true, "gone": false, "device": false} {
			if strings.Contains(got, name) != want {
				t.Errorf("%s is present: %t, in\n%s", name, !want, got)
			}
		}
	})
}
