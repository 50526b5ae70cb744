package imagestore

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
)

func (f *fixture) exporter(agent string) Exporter {
	e, release := NewExporter(f.Store, agent)
	f.t.Cleanup(release)
	return e
}

// reload writes one of ann's images, and uploads it as bob's "copy".
func (f *fixture) reload(ref string, to *fixture) string {
	f.t.Helper()
	var archive bytes.Buffer
	must(f.t, f.exporter("ann").WriteImage(f.t.Context(), ref, &archive))
	stored, err := to.Upload(f.t.Context(), "bob", "copy", &archive)
	must(f.t, err)
	return stored.GetId()
}

func TestAWrittenImageLoadsAgain(t *testing.T) {
	t.Parallel()
	f, other := newFixture(t), newFixture(t)
	id := f.upload("ann", "trees", small(t, "trees")).GetId()
	f.storeArchives("ann", "archives", small(t, "archives"))
	for _, name := range []string{"trees", "archives"} {
		f.reload(name, other)
		if got := other.read("bob", "copy", "file"); got != name {
			t.Errorf("the copy of %s has %q", name, got)
		}
	}
	f.wantProblem(f.exporter("bob").WriteImage(t.Context(), id, io.Discard), problem.NotFound, "")
}

func TestAnIncompleteImageIsWrittenWhole(t *testing.T) {
	t.Parallel()
	l, other := newLending(t, "x"), newFixture(t)
	id, files := l.lentImage([]string{"ann"}, 1000, 5000)
	must(t, l.borrow("ann", id, l.offers("ann", id)))
	l.reload("app", other)
	if other.read("bob", "copy", "1") != files["1"] {
		t.Error("the copy has another file")
	}
}

func TestChangesIncludeThoseBeforeAMove(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	first := f.upload("ann", "first", small(t, "x")).GetId()
	moved := f.upload("ann", "moved", small(t, "x").With(t, imagetest.Text("earlier", 0o644, "x"))).GetId()
	root, _ := f.root("ann", "moved")
	var got []layer.Change
	add := func(c layer.Change) error {
		got = append(got, c)
		return nil
	}
	must(t, f.exporter("ann").Changes(t.Context(), moved, first, root, add))
	if !slices.Equal(got, []layer.Change{{Kind: layer.Added, Path: "/earlier"}}) {
		t.Errorf("got %v", got)
	}
	f.wantProblem(f.exporter("ann").Changes(t.Context(), moved, "absent", root, add), problem.Unsupported, "has moved")
}
