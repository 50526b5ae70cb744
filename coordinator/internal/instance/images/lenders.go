package images

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// loanLife is how long a lender keeps an image without a renewal. A grant lasts as long.
	loanLife = time.Hour
	// pilotLoad counts as further borrowers of a pilot, so that a permanent runner is preferred until it is busy.
	pilotLoad = 4
	// switchLoad is the difference in borrowers that a loan tolerates before it changes a lender.
	switchLoad = 2
)

// candidate is a runner that could lend an image.
type candidate struct {
	offer
	// starved is when the borrower last failed to read from it, if that was recently.
	starved time.Time
	// failed says that it did not lend the image when it was last asked.
	failed           bool
	leaving, relayed bool
	load             int
}

// leaving reports whether a runner drains or is a pilot that ends.
func leaving(view state.Reader, l *links.Link) bool {
	schedule := view.Runner(l.Name).GetSchedule()
	return schedule == skerryv1.RunnerDraining || schedule == skerryv1.RunnerDrained || l.Inventory().OwnDrain != nil || view.Pilot(l.Name).GetReason() != ""
}

func (s *Loans) candidates(n *loan, offers []offer) (all []candidate) {
	view := s.store.Read()
	for _, o := range offers {
		if o.link.Name != n.borrower {
			all = append(all, candidate{offer: o, leaving: leaving(view, o.link), relayed: !s.copier.sources.direct(o)})
		}
	}
	return all
}

// choose returns the best lenders in order. The first one's load grows immediately, so concurrent loans spread.
func (s *Loans) choose(n *loan, all []candidate) (chosen []offer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	former := n.preferred
	s.prefer(n, "")
	for i := range all {
		c := &all[i]
		c.load = s.load[c.link.Name]
		if c.link.IsPilot {
			c.load += pilotLoad
		}
		if c.link.Name == former {
			c.load -= switchLoad
		}
		if slices.Contains(n.lenders, c.link.Name) {
			c.load -= switchLoad
		}
	}
	slices.SortStableFunc(all, func(a, b candidate) int {
		return cmp.Or(falseFirst(a.failed, b.failed), a.starved.Compare(b.starved), falseFirst(a.leaving, b.leaving), falseFirst(a.relayed, b.relayed), a.load-b.load)
	})
	for _, c := range all[:min(len(all), maxSources)] {
		chosen = append(chosen, c.offer)
	}
	if len(chosen) > 0 {
		s.prefer(n, chosen[0].link.Name)
	}
	return chosen
}

// prefer moves a loan's load to a lender, or to none. It needs mu.
func (s *Loans) prefer(n *loan, lender string) {
	s.load[n.preferred]--
	if s.load[n.preferred] <= 0 {
		delete(s.load, n.preferred)
	}
	n.preferred = lender
	if lender != "" {
		s.load[lender]++
	}
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

func runnersOf(offers []offer) (names []string) {
	for _, o := range offers {
		names = append(names, o.link.Name)
	}
	return names
}

// sign lets the borrower read the trees that were lent.
func (s *Loans) sign(n *loan, lent ...offer) (lenders []*skerryv1.ImageLender, _ error) {
	for _, o := range lent {
		grant, err := s.copier.grants.SignGrant(o.tree, o.link.Name, n.borrower)
		if err != nil {
			return nil, err
		}
		lenders = append(lenders, &skerryv1.ImageLender{Tree: o.tree, Source: &skerryv1.PullSource{Runner: o.link.Name, Peer: o.peer, Grant: grant}})
	}
	return lenders, nil
}

// loanKey identifies a loan. It covers all owners' copies of the image on the borrower.
type loanKey struct{ borrower, id string }

// keep sets how long a lender keeps one owner's copy.
func (k loanKey) keep(ctx context.Context, lender *links.Link, owner string, life time.Duration) (tree string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	res, err := lender.ImageLoans.LendImage(ctx, connect.NewRequest(&skerryv1.LendImageRequest{Agent: owner, Id: k.id, Borrower: k.borrower, KeepS: uint32(life.Seconds())}))
	if err != nil {
		return "", err
	}
	return res.Msg.GetTree(), nil
}

// lend adds the tree of the first of the owners' copies that a runner has.
func (k loanKey) lend(ctx context.Context, from offer, owners []string) (_ offer, err error) {
	for _, owner := range owners {
		from.tree, err = k.keep(ctx, from.link, owner, loanLife)
		if !connect.IsWireError(err) {
			break
		}
	}
	return from, err
}

// lendAll returns the offers that were confirmed, in order, and the first failure. After one has been
// confirmed, it waits only for patience.
func (k loanKey) lendAll(ctx context.Context, offers []offer, owners []string, patience time.Duration) ([]offer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lent, errs := make([]offer, len(offers)), make([]error, len(offers))
	task.Each(offers, maxSources, func(i int, o offer) {
		lent[i], errs[i] = k.lend(ctx, o, owners)
		if errs[i] == nil {
			time.AfterFunc(patience, cancel)
		}
	})
	return slices.DeleteFunc(lent, func(o offer) bool { return o.tree == "" }), cmp.Or(errs...)
}
