package imagestore

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The rules: a read returns the file's bytes while one lender works. An image has its owners' names, is complete
// for all of them or for none, and stays so through a restart. The store is whole throughout (I5).
func TestI5IncompleteImagesFollowTheModel(t *testing.T) {
	t.Parallel()
	owners := []string{"ann", "bob"}
	l, ctx, random := newLending(t, "x", "y"), t.Context(), rand.New(rand.NewPCG(1, 0))
	id, files := l.lentImage(owners, cas.ChunkedFrom+1, 1, 5000, 100_000)
	has, complete := map[string]bool{}, false
	for step := range suitetest.Size(80, 1000) {
		owner := owners[random.IntN(2)]
		faulty := []string{"x", "y"}[random.IntN(2)]
		for name, lender := range l.lenders {
			lender.down.Store(name == faulty && step%2 == 0)
			lender.garbles.Store(name == faulty)
		}
		switch op := random.IntN(12); {
		case !has[owner]:
			must(t, l.borrow(owner, id, l.offers(owner, id)))
			has[owner] = true
		case op == 0:
			must(t, l.Finish(ctx, id))
			complete = true
		case op == 1:
			l.restart()
			must(t, l.Borrower.resume())
			l.Borrower.Renew(&skerryv1.RenewImageLoanRequest{Id: id, Lenders: l.offers(owner, id)})
		case op < 6:
			must(t, l.Delete(ctx, owner, "app"))
			delete(has, owner)
			complete = complete && len(has) > 0
		default:
			name := fmt.Sprint(random.IntN(len(files)))
			r := l.requests(owner, id)[name]
			r.Offset = random.Int64N(r.Size)
			r.Length = 1 + random.Int64N(min(r.Size-r.Offset, ondemand.MaxRead))
			l.wantRead(r, files[name])
		}
		for _, owner := range owners {
			listed, _, err := l.List(&skerryv1.ListStoredImagesRequest{Agent: owner, Image: "app"})
			must(t, err)
			if (len(listed) == 1) != has[owner] || has[owner] && (listed[0].GetTree() != "") != complete {
				t.Fatalf("step %d: %s has %v; the model has %v, and complete is %t", step, owner, listed, has, complete)
			}
		}
		if damage, err := l.cas.SurveyDamage(ctx); err != nil || len(damage.Roots) > 0 {
			t.Fatalf("step %d: %v, %v", step, damage, err)
		}
	}
}

func TestRememberedReadsAreOneAgentsAndSaveRequests(t *testing.T) {
	t.Parallel()
	l := newLending(t, "x")
	id, files := l.lentImage([]string{"ann"}, slices.Repeat([]int{200_000}, 6)...)
	must(t, l.borrow("ann", id, l.offers("ann", id)))
	for _, name := range []string{"4", "0", "2", "4"} {
		l.wantRead(l.requests("ann", id)[name], files[name])
	}
	l.wantRead(l.requests("bob", id)["5"], files["5"])
	lists, _ := l.Borrower.find(id).History.Lists()
	if len(lists) != 2 || len(lists[0].GetParts()) != 3 || len(lists[1].GetParts()) != 1 {
		t.Fatalf("remembered %v", lists)
	}

	next := newLending(t, "x")
	next.lentImage([]string{"ann"}, slices.Repeat([]int{200_000}, 6)...)
	must(t, next.borrow("ann", id, next.offers("ann", id)))
	next.lenders["x"].requests.Store(0)
	next.Borrower.find(id).Prefetch(append(lists[0].GetParts(), 0, 1<<24|7, math.MaxUint64))
	for _, name := range []string{"4", "0", "2"} {
		next.wantRead(next.requests("ann", id)[name], files[name])
	}
	if n := next.lenders["x"].requests.Load(); n != 1 {
		t.Errorf("three remembered files took %d requests", n)
	}
}

func TestALowDiskStopsTheBackgroundCopyButNoRead(t *testing.T) {
	t.Parallel()
	l := newLending(t, "x")
	id, files := l.lentImage([]string{"ann"}, 1000, 1000)
	l.low = true
	offers := l.offers("ann", id)
	must(t, l.borrow("ann", id, offers))
	_, err := l.Borrower.CopyRest(t.Context(), &skerryv1.CompleteImageRequest{Id: id, Lender: offers[0]})
	l.wantProblem(err, problem.LimitExceeded, "disk")
	l.wantRead(l.requests("ann", id)["0"], files["0"])
	if _, stored := l.cas.StoredSize(cas.DigestOf([]byte(files["0"]))); stored {
		t.Error("the read has used the last of the disk")
	}
	tagged, err := l.Tag(t.Context(), "ann", &skerryv1.TagImageRequest{Image: "app", Name: "kept"})
	must(t, err)
	if l.catalog.copyOf(tagged.GetId(), false) != nil {
		t.Error("a new name has only a part of its image")
	}
}

func TestI12ALenderWithOtherFilesIsFoundOut(t *testing.T) {
	t.Parallel()
	for _, sendsTheRest := range []bool{false, true} {
		l := newLending(t, "x")
		x := l.lenders["x"]
		id := x.upload("ann", "app", small(t, "genuine")).GetId()
		other := x.catalog.byID(x.upload("ann", "other", small(t, "forgery")).GetId(), "")
		forged := x.catalog.byID(id, "").edited()
		forged.blobs = maps.Clone(forged.blobs)
		b := forged.blobs[forged.layers[0]]
		b.entry = other.blobs[other.layers[0]].entry
		forged.blobs[b.digest] = b
		must(t, forged.putTree(t.Context(), x.cas))

		must(t, l.borrow("ann", id, []*skerryv1.ImageLender{l.offer("x", forged.tree.String())}))
		mounted, err := l.Hold(id, "instance")
		must(t, err)
		if !sendsTheRest {
			l.Borrower.Renew(&skerryv1.RenewImageLoanRequest{Id: id, Lenders: l.offers("ann", id)})
		}
		must(t, l.Finish(t.Context(), id))
		_, err = l.Use(t.Context(), "ann", "app", "next")
		if !l.Guard.Wrong(mounted.Lower) || (err != nil) != sendsTheRest {
			t.Errorf("sends the rest: %t; marked: %t; the next start: %v", sendsTheRest, l.Guard.Wrong(mounted.Lower), err)
		}
	}
}

func TestI7ALenderKeepsADeletedImageOnlyForItsLoan(t *testing.T) {
	t.Parallel()
	l := newLending(t, "x")
	x := l.lenders["x"]
	id, files := l.lentImage([]string{"ann"}, 1000, 1000)
	if _, err := x.Lender.Lend(&skerryv1.LendImageRequest{Agent: "bob", Id: id, Borrower: "b", KeepS: 60}); err == nil || x.holds.has(id) {
		t.Errorf("another agent's loan: %v", err)
	}
	offers := l.offers("ann", id)
	if err := l.borrow("bob", id, offers); !errors.Is(err, errOtherImage) {
		t.Errorf("another agent's borrowing: %v", err)
	}
	must(t, l.borrow("ann", id, offers))
	must(t, x.Delete(t.Context(), "ann", "app"))
	x.server.ForgetIdle()
	for range 4 {
		must(t, x.evict(t.Context(), time.Now()))
		must(t, x.Lender.maintain(t.Context()))
		_, err := x.cfg.Reclaim(t.Context())
		must(t, err)
	}
	l.wantRead(l.requests("ann", id)["0"], files["0"])
	_, err := x.Lender.Lend(&skerryv1.LendImageRequest{Agent: "ann", Id: id, Borrower: "b"})
	must(t, err)
	must(t, x.evict(t.Context(), time.Now()))
	if x.Lender.Lends() || len(x.catalog.all()) > 0 {
		t.Error("the image has outlasted its loan")
	}
}
