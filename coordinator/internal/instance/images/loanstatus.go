package images

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"skerry.internal/coordinator/internal/fleet/links"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// loanStatus is a copy of a loan, with the owners' reports merged.
type loanStatus struct {
	link *links.Link
	// owners are those whose copies may be lent (I7): the borrowed copies' owners, and then the registry.
	owners []string
	// known has the current lenders, and then the other runners that were asked.
	known, users                          []string
	active, wantsCopy, starved, borrowing bool
	source, reference                     string
	bytes                                 int64
	borrowed                              int
}

// status first drops the reports of a borrower that will not return in time.
func (s *Loans) status(n *loan) loanStatus {
	view := s.store.Read()
	ended := view.Runner(n.borrower) == nil || view.Pilot(n.borrower).GetGone()
	s.mu.Lock()
	defer s.mu.Unlock()
	if n.link == nil && (ended || time.Since(n.disconnected) > loanLife) {
		clear(n.reports)
	}
	now := loanStatus{link: n.link, source: n.source, active: len(n.reports) > 0, borrowing: n.borrowing > 0, borrowed: n.borrowed, users: slices.Sorted(maps.Keys(n.users)),
		known: slices.AppendSeq(slices.Clone(n.lenders), maps.Keys(n.asked)), bytes: cmp.Or(n.bytes, largeCopy)}
	for _, owner := range slices.Sorted(maps.Keys(n.reports)) {
		report := n.reports[owner]
		now.wantsCopy = now.wantsCopy || report.GetWantsCopy()
		now.starved = now.starved || report.GetStarved()
		now.reference = cmp.Or(now.reference, report.GetReference())
		if owner != "" {
			now.owners = append(now.owners, owner)
		}
	}
	now.owners = append(now.owners, "")
	return now
}

// readersOf returns the loans that use a lender, except those of borrowers that are down.
func (s *Loans) readersOf(lender string) (loans []*loan) {
	view := s.store.Read()
	for n := range s.locked() {
		reads := len(n.reports) > 0 && (n.source == lender || slices.Contains(n.lenders, lender))
		if (reads || n.borrowing > 0 && n.asked[lender]) && (n.link != nil || view.Runner(n.borrower).GetState() == skerryv1.RunnerUp) {
			loans = append(loans, n)
		}
	}
	return loans
}

// Awaited names the runners for which a leaving lender must wait, or returns "". They include those
// that have not reported to a new leader yet.
func (s *Loans) Awaited(lender string) string {
	var runners []string
	if s.index.lends(lender) { // first, so that a runner that reports meanwhile is not missed
		for _, r := range s.store.Read().Runners() {
			if r.GetState() == skerryv1.RunnerUp && !r.GetStorageOnly() && s.index.links.Get(r.GetName()) == nil && !s.index.Names.Knows(r.GetName()) {
				runners = append(runners, "possibly "+r.GetName())
			}
		}
	}
	for _, n := range s.readersOf(lender) {
		runners = append(runners, n.borrower)
	}
	return listRunners(runners)
}

// Dependents names the borrowers that no other connected runner could serve, or returns "".
func (s *Loans) Dependents(lender string) string {
	var runners []string
	for _, n := range s.readersOf(lender) {
		if !slices.ContainsFunc(s.offersFor(n), func(o offer) bool { return o.link.Name != lender }) {
			runners = append(runners, n.borrower)
		}
	}
	return listRunners(runners)
}

// offersFor returns a loan's connected lenders, and some other runners that have its image.
func (s *Loans) offersFor(n *loan) []offer {
	var lenders []string
	s.change(func() { lenders = n.lenders })
	return s.index.lenders(s.status(n).owners, n.id, n.id, lenders...)
}

func listRunners(names []string) string {
	const most = 3
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
