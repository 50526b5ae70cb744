package images

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// startPatience is how long a start waits for further lenders after the first has responded.
	startPatience = 10 * time.Millisecond
	// borrowTimeout limits the copy of an image's metadata.
	borrowTimeout = 5 * time.Minute
)

// bring gets an image from the runners that have it.
func (s *Supplier) bring(ctx context.Context, to routing.Target, agent, ref string, at Location, need extent) error {
	runner, img := to.Link.Name, at.image()
	if need == toStart && img != nil && s.index.Borrows(at, runner, img.architecture, s.index.Lacks(at, runner, img.architecture)) {
		err := s.Loans.borrow(ctx, to, at.name, img)
		if err == nil {
			return nil
		}
		s.copier.logger.InfoContext(ctx, "image not loaded on demand; copying it", "image", img.id, "to", runner, "error", err)
	}
	return s.copier.spread(ctx, to, agent, ref, at, need)
}

// borrow gives a runner an incomplete copy. The loan's manager then renews or ends what the lenders keep.
func (s *Loans) borrow(ctx context.Context, to routing.Target, name string, img *indexedImage) error {
	ctx, cancel := context.WithTimeout(ctx, borrowTimeout)
	defer cancel()
	agent, owners := to.Workspace.GetAgent(), []string{img.agent}
	n, done := s.begin(to.Link, img, agent)
	defer done()
	all := s.candidates(n, s.index.lenders(owners, name, img.id))
	staying := slices.DeleteFunc(all, func(c candidate) bool { return c.leaving }) // a drained runner can be stopped at any time
	chosen := s.choose(n, staying)
	s.noteAsked(n, chosen...)
	lent, err := n.lendAll(ctx, chosen, owners, startPatience)
	if len(lent) == 0 {
		return cmp.Or(err, errNoSource)
	}
	lenders, err := s.sign(n, lent...)
	if err != nil {
		return err
	}
	req := &skerryv1.BorrowImageRequest{Agent: img.agent, Id: img.id, Lenders: lenders, Prefetch: s.reads.of(agent, img.id)}
	res, err := routing.Forward(ctx, to, req, to.Link.ImageLoans.BorrowImage, routing.Reads)
	if err != nil {
		return err
	}
	if why := res.Msg.GetDeclined(); why != "" {
		return errors.New(why)
	}
	s.index.Changed(ctx, to.Link)
	return nil
}

// ensureLender refuses a start from an incomplete copy whose files neither a runner nor the registry can supply.
func (s *Supplier) ensureLender(ctx context.Context, to routing.Target, ref string, img *indexedImage) error {
	switch {
	case len(s.index.lenders([]string{img.agent, ""}, img.id, img.id)) > 0:
		return nil
	case img.reference == "":
		return noWholeImage(ref)
	case s.index.mayPull(Location{name: normalized(img.reference)}, to.Link.Name):
		return nil
	}
	err := s.pullForBorrower(ctx, to, img.reference, auth.Caller(ctx).Allows)
	if errors.Is(err, errNoSource) {
		return noWholeImage(ref)
	}
	return err
}

// pullForBorrower has another runner pull an image, so that it can lend it. A pull uses that runner's
// credentials, so it must be a storage runner or an allowed one.
func (s *Supplier) pullForBorrower(ctx context.Context, to routing.Target, reference string, allowed func(runner string) bool) (first error) {
	view := s.store.Read()
	stores := func(runner string) bool { return view.Runner(runner).GetStorageOnly() }
	pullers := preferred(view, s.index.pullers(Location{name: normalized(reference), wanted: Wanted(to, "")}, func(runner string) bool {
		return stores(runner) || allowed(runner)
	}))
	// A runner that has the image has already failed as a lender.
	holds := in(s.index.Locate("", digestIn(reference), Responses{}, pullers...).Holders)
	slices.SortStableFunc(pullers, func(a, b string) int {
		return cmp.Or(falseFirst(holds(a), holds(b)), falseFirst(!stores(a), !stores(b)))
	})
	for _, puller := range pullers[:min(len(pullers), maxSources)] {
		from, err := s.finder.Router.Reach(to.Workspace.GetAgent(), puller, "")
		if err == nil {
			_, err = s.Pull(ctx, from, reference, Wanted(to, ""))
		}
		if err == nil {
			return nil
		}
		first = cmp.Or(first, err)
	}
	return cmp.Or(first, errNoSource)
}

func digestIn(reference string) string {
	_, digest, _ := strings.Cut(reference, "@")
	return digest
}

func noWholeImage(ref string) error {
	e := problem.Missing("options.image", "there is no image %.200q: no connected runner has all of its files", ref)
	e.Remedy = "start the runner that has it, or pull, import or build it again"
	return e
}
