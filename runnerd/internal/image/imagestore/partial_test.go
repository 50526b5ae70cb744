package imagestore

import (
	"maps"
	"testing"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
)

func TestI7APartialTreeGetsOnlyItsOwnersLayers(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t), t.Context()
	base := small(t, "secret")
	f.upload("ann", "base", base)
	whole := f.catalog.byID(f.upload("ann", "app", base.With(t, imagetest.Text("new", 0o644, "layer"))).GetId(), "")
	must(t, f.Delete(ctx, "ann", "app"))
	for _, agent := range []string{"bob", "ann"} {
		partial := whole.edited()
		partial.Agent, partial.blobs = agent, maps.Clone(whole.blobs)
		partial.Loan = &loanRecord{Layers: []string{whole.blobs[whole.layers[1]].inImage().Name}}
		must(t, partial.Loan.addLayers(partial.blobs))
		must(t, partial.putTree(ctx, f.cas))
		tree, err := f.Join(ctx, agent, partial.tree)
		if agent == "bob" {
			f.wantProblem(err, problem.SnapshotIncomplete, "lacks")
			continue
		}
		must(t, err)
		_, err = f.Adopt(ctx, agent, whole.id, tree)
		must(t, err)
	}
	must(t, f.Delete(ctx, "ann", "base"))
	f.restart()
	if got := f.read("ann", "app", "file") + f.read("ann", "app", "new"); got != "secretlayer" {
		t.Errorf("after the deletion of its base, the image has %q", got)
	}
}

func TestAnImageExtendsTheLoanOfItsOwnersBase(t *testing.T) {
	t.Parallel()
	l := newLending(t, "x")
	x, base := l.lenders["x"], small(t, "base").With(t, imagetest.Text("second", 0o644, "layer"))
	baseID := x.upload("ann", "base", base).GetId()
	must(t, l.borrow("ann", baseID, l.offers("ann", baseID)))
	requests, ids := map[string]int32{}, map[string]string{}
	for _, agent := range []string{"ann", "bob"} {
		id := x.upload(agent, "app", base.With(t, imagetest.Text("new", 0o644, agent))).GetId()
		x.requests.Store(0)
		must(t, l.borrow(agent, id, l.offers(agent, id)))
		requests[agent], ids[agent] = x.requests.Load(), id
		l.wantRead(l.requests(agent, id)["file"], "base")
		l.wantRead(l.requests(agent, id)["new"], agent)
		if waits := l.Borrower.find(id).awaitsBase(); waits != (agent == "ann") {
			t.Errorf("%s's background copy waits for ann's base: %t", agent, waits)
		}
	}
	if requests["ann"] >= requests["bob"] {
		t.Errorf("the requests for metadata were %v", requests)
	}
	mounted, err := l.Hold(ids["ann"], "instance")
	must(t, err)
	must(t, l.Finish(t.Context(), baseID))
	if l.Borrower.find(ids["ann"]).awaitsBase() {
		t.Error("the copy still waits for a complete base")
	}
	must(t, l.Finish(t.Context(), ids["ann"]))
	if l.Guard.Wrong(mounted.Lower) {
		t.Error("the extended index has failed its verification")
	}
}
