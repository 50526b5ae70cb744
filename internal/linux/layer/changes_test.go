package layer

import (
	"strings"
	"testing"
)

func TestChangesListWhatDiffersFromTheImage(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		want := func(r Root, top int, text string) {
			t.Helper()
			var got []string
			must(t, r.Changes(t.Context(), top, func(c Change) error {
				got = append(got, c.Kind[:1]+c.Path)
				return nil
			}))
			if strings.Join(got, " ") != text {
				t.Errorf("got  %s\nwant %s", strings.Join(got, " "), text)
			}
		}
		lower := s.image(t)
		r := s.root(t, lower...)
		want(r, 0, "")
		want(r, 1, "d/gone m/opaque a/opaque/new d/opaque/old m/tree m/tree/sub a/tree/sub/top")
		started := s.unpack(t, archive(t, regular(".dockerenv", ""), regular("etc/hosts", "x"), regular("tmp/own", "x"), regular("edit", "before")))
		want(s.root(t, append([]string{started}, lower...)...), 1, "a/tmp a/tmp/own")

		inside(t, r, "change")
		const rest = " m/edit a/link a/new m/stealth a/symlink m/to-dir m/to-file"
		if r.Method == Copy || r.Method == Overlay && r.Privileged {
			want(r, 0, "m/a m/a/same m/again a/again/moved a/again/moved/other a/again/moved/renamed a/again/moved/renamed/leaf a/again/new d/again/old "+
				"d/b m/bin d/bin/ping6 a/c a/c/same"+rest+" d/tree")
		} else {
			want(r, 0, "m/again a/again/new d/again/old m/bin d/bin/ping6"+rest)
		}
	})
}
