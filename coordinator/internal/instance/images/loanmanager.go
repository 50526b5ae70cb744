package images

import (
	"context"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/base/retry"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// loanCheck is how often a manager looks for drains and due retries. Reports and links wake it immediately.
	loanCheck = 2 * time.Second
	// renewAfter leaves most of a loan's life for a time without a leader.
	renewAfter = loanLife / 4
	// renewPatience is like startPatience, for a renewal.
	renewPatience = time.Second
	// rotateAfter is how long a starved borrower tries its lenders. They then come last for starvedMemory.
	rotateAfter, starvedMemory = 4 * time.Second, 10 * time.Minute
)

var lendRetry = retry.Backoff{First: time.Second, Max: 30 * time.Second}

// lenderState is what one link of a lender has done for a loan. A new link starts again, because the runner may have restarted.
type lenderState struct {
	// tree was lent at renewed.
	tree     string
	renewed  time.Time
	failures int
	retryAt  time.Time
	starved  time.Time
}

// terms are what a borrower was last sent.
type terms struct {
	link    *links.Link
	lenders []offer
	urgent  bool
	at      time.Time
}

// loanManager keeps one loan's lenders fresh, and ends what they no longer need to keep.
type loanManager struct {
	loans *Loans
	loan  *loan

	states map[*links.Link]*lenderState
	sent   terms
	// borrowed is the loan's count as last seen. Each borrowing replaces the terms.
	borrowed int
	jobs     *loanJobs
}

// manage returns when the loan or the leader's term has ended.
func manage(ctx context.Context, s *Loans, n *loan) {
	m := &loanManager{loans: s, loan: n, states: map[*links.Link]*lenderState{}, jobs: newLoanJobs(s, n)}
	jobs, cancel := context.WithCancel(ctx)
	for ctx.Err() == nil && m.step(jobs) {
		pause.For(ctx, task.Debounce)
		select {
		case <-n.wake:
		case <-time.After(loanCheck):
		case <-ctx.Done():
		}
	}
	cancel()
	m.jobs.wait()
	s.change(func() {
		n.managed = false
		if ctx.Err() != nil {
			clear(n.asked) // another leader decides, and the borrower reports them again
		}
		if len(n.reports) > 0 || n.borrowing > 0 || len(n.asked) > 0 {
			signal(s.added)
			return
		}
		s.prefer(n, "")
		drop(s.byImage, n.id, n.borrower)
	})
}

// step reports whether the loan continues.
func (m *loanManager) step(ctx context.Context) bool {
	now := m.loans.status(m.loan)
	switch {
	case now.active && now.link != nil:
		m.supply(ctx, now)
	case !now.active && !now.borrowing:
		m.sent = terms{}
		return m.release(ctx, true)
	}
	return true
}

func (m *loanManager) supply(ctx context.Context, now loanStatus) {
	if now.borrowed != m.borrowed || now.link != m.sent.link {
		m.borrowed, m.sent = now.borrowed, terms{}
	}
	if now.starved && time.Since(m.sent.at) >= rotateAfter {
		for _, o := range m.sent.lenders {
			*m.stateOf(o) = lenderState{starved: time.Now()}
		}
	}
	lenders, settled := m.findLenders(ctx, now)
	view := m.loans.store.Read()
	leaves := func(o offer) bool { return leaving(view, o.link) }
	works := func(o offer) bool { return m.stateOf(o).starved.IsZero() }
	if slices.ContainsFunc(lenders, func(o offer) bool { return works(o) && !leaves(o) }) {
		lenders = slices.DeleteFunc(lenders, leaves)
	}
	if now.starved && settled && !slices.ContainsFunc(lenders, works) {
		m.jobs.pull(ctx, now)
	}
	if len(lenders) == 0 {
		return // the borrower may still reach those that it has
	}
	stranded := slices.ContainsFunc(lenders, leaves)
	source := m.loans.index.links.Get(now.source)
	handsOverWhole := handsOver(view, now.link) && !m.loans.storageJoins(view, now.link, m.loan.id, now.owners)
	urgent := stranded || source != nil && leaving(view, source) || handsOverWhole
	if err := m.send(ctx, terms{now.link, lenders, urgent, time.Now()}); err != nil {
		m.loans.copier.logger.DebugContext(ctx, "image loan not renewed", "image", m.loan.id, "borrower", m.loan.borrower, "error", err)
		return
	}
	m.jobs.stranded.Store(stranded)
	if now.wantsCopy || urgent {
		m.jobs.complete(ctx, now)
	}
	m.release(ctx, false)
}

func (m *loanManager) stateOf(o offer) *lenderState {
	if m.states[o.link] == nil {
		m.states[o.link] = &lenderState{}
	}
	return m.states[o.link]
}

// findLenders returns the best runners that keep the image. Unless settled, one has just failed for the first time.
func (m *loanManager) findLenders(ctx context.Context, now loanStatus) (lenders []offer, settled bool) {
	chosen := m.loans.choose(m.loan, m.candidates(now))
	due := slices.DeleteFunc(slices.Clone(chosen), func(o offer) bool { return time.Since(m.stateOf(o).renewed) < renewAfter })
	m.loans.noteAsked(m.loan, due...)
	lent, _ := m.loan.lendAll(ctx, due, now.owners, renewPatience) // the others are tried again
	for _, o := range lent {
		state := m.stateOf(o)
		*state = lenderState{tree: o.tree, renewed: time.Now(), starved: state.starved}
	}
	settled = true
	for _, o := range chosen {
		state := m.stateOf(o)
		if !slices.Contains(due, o) || slices.Contains(runnersOf(lent), o.link.Name) {
			o.tree = state.tree
			lenders = append(lenders, o)
			continue
		}
		settled = settled && state.failures > 0
		state.failures++
		state.retryAt = time.Now().Add(lendRetry.Delay(state.failures))
		signal(m.loan.wake) // another can take its place
	}
	return lenders, settled
}

func (m *loanManager) candidates(now loanStatus) (all []candidate) {
	maps.DeleteFunc(m.states, func(l *links.Link, _ *lenderState) bool { return l.Ended() })
	for _, c := range m.loans.candidates(m.loan, m.loans.index.lenders(now.owners, m.loan.id, m.loan.id, now.known...)) {
		if state := m.states[c.link]; state != nil {
			if time.Now().Before(state.retryAt) {
				continue
			}
			if time.Since(state.starved) > starvedMemory {
				state.starved = time.Time{}
			}
			c.starved, c.failed = state.starved, state.failures > 0
		}
		all = append(all, c)
	}
	return all
}

// send gives the borrower new grants, unless it has these terms and no lender was renewed since.
func (m *loanManager) send(ctx context.Context, next terms) error {
	renewed := slices.ContainsFunc(next.lenders, func(o offer) bool { return m.stateOf(o).renewed.After(m.sent.at) })
	if !renewed && next.urgent == m.sent.urgent && slices.Equal(next.lenders, m.sent.lenders) {
		return nil
	}
	m.sent = terms{} // a call that fails may have arrived
	lenders, err := m.loans.sign(m.loan, next.lenders...)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	_, err = next.link.ImageLoans.RenewImageLoan(ctx, connect.NewRequest(&skerryv1.RenewImageLoanRequest{Id: m.loan.id, Lenders: lenders, Urgent: next.urgent}))
	if err != nil {
		return err
	}
	m.sent = next
	m.loans.change(func() { m.loan.lenders = runnersOf(next.lenders) })
	return nil
}

// release ends the loan at the runners that the borrower does not use, and reports whether any is left.
func (m *loanManager) release(ctx context.Context, over bool) (left bool) {
	var unused []*links.Link
	var owners []string
	m.loans.change(func() {
		n := m.loan
		if n.borrowing > 0 || over && len(n.reports) > 0 {
			left = true
			return
		}
		if over {
			n.lenders = nil
		}
		for runner := range n.asked {
			l := m.loans.index.links.Get(runner)
			if runner == n.source || !over && m.mayNeed(runner, l) {
				left = true
				continue
			}
			delete(n.asked, runner)
			if l != nil {
				unused = append(unused, l)
			}
		}
		owners = slices.Collect(maps.Keys(n.owners))
	})
	for _, l := range unused {
		m.stateOf(offer{link: l}).renewed = time.Time{}
	}
	ctx, cancel := context.WithTimeout(ctx, links.CurrentTimeout)
	defer cancel()
	task.Each(unused, links.MaxConcurrent, func(_ int, l *links.Link) {
		for _, owner := range owners {
			_, _ = m.loan.keep(ctx, l, owner, 0) // or else it expires
		}
	})
	return left
}

// mayNeed is true for a lender. While there are too few, it is also true for a former one that stays, because its copy
// may be a deleted one that only this loan keeps. l is nil if it is disconnected. It needs the lock of Loans.
func (m *loanManager) mayNeed(runner string, l *links.Link) bool {
	return l == nil || slices.Contains(m.loan.lenders, runner) || len(m.loan.lenders) < maxSources && !leaving(m.loans.store.Read(), l)
}
