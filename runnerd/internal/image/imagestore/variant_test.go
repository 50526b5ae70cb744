package imagestore

import (
	"slices"
	"testing"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/image/emulation"
)

func TestAForeignVariantNeverHidesTheNativeOne(t *testing.T) {
	t.Parallel()
	f, other := newFixture(t), small(t, "foreign")
	other.Architecture = imagetest.Foreign
	serve := func(variants ...imagetest.Image) string {
		index, blobs := imagetest.Index(t, variants...)
		return f.serve(fakeRegistry(index, blobs, nil)) + "/app"
	}
	pullForeign := func(ref string) string {
		image, err := Variant{f.Store, imagetest.Foreign}.Pull(t.Context(), "bob", ref)
		must(t, err)
		return image.Id
	}
	want := func(ref, content string) {
		t.Helper()
		if got := f.read("ann", ref, "file"); got != content {
			t.Errorf("got the %s image", got)
		}
	}
	both, only := serve(other, small(t, "native")), serve(other)
	for _, ref := range []string{only, pullForeign(only)} {
		_, err := f.Use(t.Context(), "ann", ref, "a")
		f.wantProblem(err, problem.Unsupported, "linux/"+imagetest.Foreign)
	}

	f.emulators = emulation.Set{{Architecture: imagetest.Foreign}}
	for range 2 { // before and after the native one is stored
		pullForeign(both)
		f.restart()
		want(both, "native")
	}
	f.settings.Allow = Allowlist{}
	want(only, "foreign")
	must(t, Variant{f.Store, imagetest.Foreign}.Check("ann", both, "image"))
	must(t, f.Delete(t.Context(), "", both))
	if left := f.names("ann"); !slices.Equal(left, []string{only + ":latest"}) {
		t.Errorf("after the deletion of both variants: %q", left)
	}
}
