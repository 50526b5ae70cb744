package imagestore

import (
	"path/filepath"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
)

func TestAnUnreadableImageKeepsItsLayersWhileInUseAndCanBeGivenUp(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	id := f.upload("ann", "app", small(t, "ann's")).GetId()
	f.upload("bob", "app", small(t, "bob's"))
	f.use("ann", "app", "instance")
	f.close()
	suitetest.DamageStore(t, filepath.Join(f.dir, "cas"), func([]byte) bool { return true })
	f.open()

	_, err := f.Hold(id, "instance")
	f.wantProblem(err, problem.StoreFailed, "damaged")
	must(t, f.evictor.removeOrphans(t.Context()))
	if len(f.onDisk()) == 0 {
		t.Error("the layers of an instance were removed")
	}

	f.Release("instance")
	f.wantProblem(f.Delete(t.Context(), "bob", id), problem.NotFound, "no image")
	must(t, f.Delete(t.Context(), "ann", id))
	must(t, f.EraseAgent(t.Context(), "bob"))
	pins, err := f.cas.Pinned(t.Context())
	if err != nil || len(pins) > 0 || len(f.onDisk()) > 0 {
		t.Errorf("%v and %v remain: %v", pins, f.onDisk(), err)
	}
}
