package imagestore

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"skerry.internal/internal/linux/ondemand"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI12AnImageThatArrivesAsArchivesIsComparedToo(t *testing.T) {
	t.Parallel()
	for _, lent := range []string{"genuine", "forgery"} {
		l := newLending(t, "x")
		x, genuine := l.lenders["x"], small(t, "genuine")
		id := x.upload("ann", "app", genuine).GetId()
		other := x.catalog.byID(x.upload("ann", "other", small(t, lent)).GetId(), "")
		shown := x.catalog.byID(id, "").edited()
		shown.blobs = maps.Clone(shown.blobs)
		b := shown.blobs[shown.layers[0]]
		b.entry = other.blobs[other.layers[0]].entry
		shown.blobs[b.digest] = b
		must(t, shown.putTree(t.Context(), x.cas))

		must(t, l.borrow("ann", id, []*skerryv1.ImageLender{l.offer("x", shown.tree.String())}))
		mounted, err := l.Hold(id, "instance")
		must(t, err)
		l.storeArchives("ann", "app", genuine)
		must(t, l.Finish(t.Context(), id))
		if wrong := l.Guard.Wrong(mounted.Lower); wrong != (lent == "forgery") || l.Borrower.Unfinished(id) {
			t.Errorf("%s: marked: %t; unfinished: %t", lent, wrong, l.Borrower.Unfinished(id))
		}
	}
}

func TestI12AnIndexThatCannotBeReadIsNotVerified(t *testing.T) {
	t.Parallel()
	l := newLending(t, "x")
	id, _ := l.lentImage([]string{"ann"}, 1000, 1000)
	must(t, l.borrow("ann", id, l.offers("ann", id)))
	mounted, err := l.Hold(id, "instance")
	must(t, err)
	began, index := time.Now(), filepath.Join(mounted.Lower[0], ondemand.IndexFile)
	must(t, os.Remove(index))
	must(t, os.Mkdir(index, 0o700))
	err = l.Finish(t.Context(), id)
	if _, concluded := ondemand.ReadOutcome(mounted.Lower[0]); concluded || err == nil {
		t.Errorf("concluded: %t, %v", concluded, err)
	}
	must(t, os.Remove(index))
	if err := l.Finish(t.Context(), id); err != nil || !l.Guard.Lost(mounted.Lower, began) {
		t.Errorf("its sandboxes are not marked after the index was deleted: %v", err)
	}
}
