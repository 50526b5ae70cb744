package layer

import (
	"archive/tar"
	"strings"
	"testing"
)

func TestFlattenReplacesALinkInItsOwnPath(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		links := s.unpack(t, archive(t, typed(tar.TypeSymlink, "a", "."), typed(tar.TypeSymlink, "b", "d"), regular("d/old", "")))
		flat := Root{Host: s.Host, Dir: s.newDir()}
		flat.Method = Copy
		_, err := flat.Create(t.Context())
		must(t, err)
		must(t, s.Flatten(t.Context(), flat.Path(), []string{links}, []string{"/a/first", "/a/a", "/b/second"}, []string{"/d"}))
		got := inside(t, flat, "list")
		for _, want := range []string{"a/first 40755", "a/a 40755", "b/second 40755", "d 100644"} {
			if !strings.Contains(got, want) {
				t.Errorf("want %q in\n%s", want, got)
			}
		}
	})
}
