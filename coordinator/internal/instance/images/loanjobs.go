package images

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// loanJobs runs the transfers of one loan, each with a backoff.
type loanJobs struct {
	loans *Loans
	loan  *loan
	pool  task.Pool
	// stranded says that the borrower depends on a lender that is leaving.
	stranded atomic.Bool
}

func newLoanJobs(s *Loans, n *loan) *loanJobs {
	return &loanJobs{loans: s, loan: n, pool: task.Pool{Retry: 2 * time.Second, MaxRetry: 2 * time.Minute}}
}

func (j *loanJobs) wait() { j.pool.Wait() }

// complete starts the copy of the rest of the image.
func (j *loanJobs) complete(ctx context.Context, now loanStatus) {
	j.pool.Go("copy", func() error {
		want := &claim{offers: j.offers, bytes: now.bytes, receiving: new(int)}
		err := j.loans.copier.fromAny(ctx, routing.Target{Link: now.link}, want, func(ctx context.Context, from offer) (string, error) {
			return j.copyFrom(ctx, from, now)
		})
		if err != nil && ctx.Err() == nil {
			j.loans.copier.logger.WarnContext(ctx, "image stays incomplete for now", "image", j.loan.id, "runner", j.loan.borrower, "error", err)
		}
		return err
	})
}

// offers includes the runners that have completed the image while the copy waited.
func (j *loanJobs) offers() []offer {
	offers := j.loans.offersFor(j.loan)
	view := j.loans.store.Read()
	staying := slices.DeleteFunc(slices.Clone(offers), func(o offer) bool { return leaving(view, o.link) })
	if len(staying) == 0 || j.stranded.Load() {
		return offers
	}
	return staying
}

func (j *loanJobs) copyFrom(ctx context.Context, from offer, now loanStatus) (route string, _ error) {
	s, n := j.loans, j.loan
	s.change(func() { n.source = from.link.Name })
	defer signal(n.wake)
	defer s.change(func() { n.source = "" })
	s.noteAsked(n, from)
	from, err := n.lend(ctx, from, now.owners)
	if err != nil {
		return "", errors.New(err.Error()) // as text, or the lender's full disk would count as the borrower's
	}
	lenders, err := s.sign(n, from)
	if err != nil {
		return "", err
	}
	res, err := now.link.ImageLoans.CompleteImage(ctx, connect.NewRequest(&skerryv1.CompleteImageRequest{Id: n.id, Lender: lenders[0]}))
	if err != nil {
		return "", err
	}
	s.index.Changed(ctx, now.link)
	if s.status(n).active {
		return "", errors.New("the runner still reports the image as incomplete")
	}
	return res.Msg.GetRoute(), nil
}

// pull starts to get a new lender from the registry, unless the borrower can pull the image itself.
func (j *loanJobs) pull(ctx context.Context, now loanStatus) {
	s := j.loans
	if now.reference == "" || s.index.mayPull(Location{name: normalized(now.reference)}, j.loan.borrower) {
		return
	}
	j.pool.Go("pull", func() error {
		agents := slices.Concat(now.users, now.owners)
		to := routing.Target{Link: now.link, Workspace: &raftlogv1.Workspace{Agent: agents[0]}}
		err := s.pull(ctx, to, now.reference, func(runner string) bool {
			return slices.ContainsFunc(agents, func(agent string) bool { return agent != "" && j.tokensAllow(agent, runner) })
		})
		if err == nil {
			pause.For(ctx, time.Minute) // a borrower whose own network fails must not make every runner pull
		} else if ctx.Err() == nil {
			s.copier.logger.WarnContext(ctx, "no runner can lend or pull an image that is in use", "image", now.reference, "runner", j.loan.borrower, "error", err)
		}
		return err
	})
}

// tokensAllow reports whether each token with which an agent can have started work on the borrower also allows another runner.
func (j *loanJobs) tokensAllow(agent, runner string) (allowed bool) {
	store := j.loans.store
	for _, t := range store.Read().TokensOf(agent) {
		if t.GetRole() == skerryv1.RoleRunner || !auth.Valid(t, store.Now()) || !state.AllowsRunner(t.GetRunners(), j.loan.borrower) {
			continue
		}
		if !state.AllowsRunner(t.GetRunners(), runner) {
			return false
		}
		allowed = true
	}
	return allowed
}

// handsOver reports whether a runner will soon move instances to another.
func handsOver(view state.Reader, l *links.Link) bool {
	if !routing.Migrating(view.Runner(l.Name)) && view.Pilot(l.Name).GetReason() == "" {
		return false
	}
	for _, a := range l.Census.Report().GetAgents() {
		if a.GetStopped() > 0 {
			return true
		}
	}
	return l.Census.Live() > 0
}
