package layer

import (
	"archive/tar"
	"strings"
	"testing"
)

//skerry:test slow
func TestImpliedDirectoriesInherit(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		var base []file
		for _, name := range strings.Fields("tmp var var/deep late opaque deleted real real/sub") {
			base = append(base, file{Header: tar.Header{Name: name, Typeflag: tar.TypeDir, Mode: 0o1777, Uid: 7, Gid: 8}})
		}
		lower := []string{
			s.unpack(t, archive(t, regular("tmp/x", "x"), typed(tar.TypeDir, "var", ""), regular("var/deep/x", "x"), regular("new/x", "x"),
				regular("late/x", "x"), typed(tar.TypeDir, "late", ""), regular("opaque/"+opaqueMarker, ""), regular("deleted/x", "x"),
				typed(tar.TypeSymlink, "link", "real"), regular("link/sub/x", "x"))),
			s.unpack(t, archive(t, regular("tmp/y", "y"), regular(".wh.deleted", ""))),
			s.unpack(t, archive(t, base...)),
		}
		if !HasImplied(lower[0]) || HasImplied(lower[2]) {
			t.Error("the wrong layers have implied directories")
		}
		top := s.newDir()
		_, err := s.Inherit(t.Context(), top, lower)
		must(t, err)
		got := inside(t, s.root(t, append([]string{top}, lower...)...), "list")
		kept, fresh := " 41777 "+map[bool]string{true: "7:8", false: "0:0"}[s.IDs.Ranged()], " 40755 0:0"
		for _, want := range []string{"tmp" + kept, "var/deep" + kept, "opaque" + kept, "real/sub" + kept,
			"var" + fresh, "new" + fresh, "late" + fresh, "deleted" + fresh, `tmp/x 100644 0:0 "x"`, "tmp/y"} {
			if !strings.Contains(got, want) {
				t.Errorf("no %q in\n%s", want, got)
			}
		}
	})
}
