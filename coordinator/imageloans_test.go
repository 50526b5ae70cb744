package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/testkit/imagesim"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const sharedImage, annsImage = "registry.example/large:1", "docker.io/library/anns:1"

// loanSite has runners that lend and borrow. Those whose names begin with "puller" may pull.
type loanSite struct {
	*site
	imagesim.World
	ann tenant
}

func withLoans(at *site) *loanSite {
	s := &loanSite{site: at, ann: at.tenant("ann")}
	s.Add("", sharedImage, baseLayer)
	s.Add("ann", annsImage, imagesim.Layer("private", 1<<30))
	s.prepare = func(h *host) {
		h.images = s.Store(h.name, h.name+".invalid:1", strings.HasPrefix(h.name, "puller")).WithLoans()
	}
	return s
}

// settle lets the leader react, on virtual time.
func (s *loanSite) settle() { time.Sleep(5 * time.Second) } // virtual

func (s *loanSite) holder(name, image string) *host {
	h := s.add(newHost(name, 100))
	h.images.Put(image)
	s.settle()
	return h
}

func startOfImage(h *host, image string) *startRequest {
	return &startRequest{Runner: h.name, Spec: &skerryv1.InstanceSpec{Image: image}}
}

func (s *loanSite) borrower(name, image string) *host {
	s.t.Helper()
	h := s.add(newHost(name, 100))
	s.ann.start(startOfImage(h, image))
	if !h.images.Loan(image).Active {
		s.t.Fatalf("%s has not borrowed %s", name, image)
	}
	return h
}

func (s *loanSite) awaitLenders(h *host, image string, want ...string) {
	s.t.Helper()
	waittest.For(s.t, fmt.Sprint("the lenders ", want), func() error {
		if got := slices.Sorted(slices.Values(h.images.Loan(image).Lenders)); !slices.Equal(got, want) {
			return fmt.Errorf("they are %v", got)
		}
		return nil
	})
}

func (s *loanSite) holdCopies() (release func()) {
	gate := make(chan struct{})
	s.OnTransfer = func(ctx context.Context, _ imagesim.Transfer) error { return passGate(ctx, gate) }
	return func() { close(gate) }
}

func (s *loanSite) awaitDrain(runner, schedule, detail string) {
	s.t.Helper()
	waittest.For(s.t, runner+" is "+schedule, func() error {
		if r := s.leader().state.Read().Runner(runner); r.GetSchedule() != schedule || !strings.HasSuffix(r.GetDrain().GetDetail(), detail) {
			return fmt.Errorf("it is %v", r)
		}
		return nil
	})
}

func TestLoansServeStartsButNotPulls(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := withLoans(startSite(t, 1))
		puller := s.add(newHost("puller", 9))
		b, demanding := s.borrower("b", sharedImage), s.add(newHost("puller2", 9))
		if !puller.images.Whole(sharedImage) || !demanding.images.Use(t.Context(), "ann", sharedImage) {
			t.Fatal("the first pull is not a full one, or the demand has failed")
		}
		api := rpc.NewImageServiceClient(bearer{s.fleet, s.admin}, fleetURL)
		listed := call(t, api.ListImages, &skerryv1.ListImagesRequest{Image: sharedImage}).GetImages()[0]
		if !slices.Equal(listed.GetIncompleteOn(), []string{"b", "puller2"}) {
			t.Error(listed)
		}
		for _, h := range []*host{b, demanding} {
			res := call(t, api.PullImage, &skerryv1.PullImageRequest{Reference: sharedImage, Runner: h.name, IfMissing: true})
			if res.GetAlreadyStored() || !h.images.Whole(sharedImage) {
				t.Errorf("%s has no complete copy: %v", h.name, res)
			}
			waittest.Until(t, "the loan ends", func() bool { return !puller.images.Keeps(sharedImage, h.name) })
		}
	})
}

func TestLoansTolerateAHungLenderAndADecline(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := withLoans(startSite(t, 1))
		s.OnLoan = func(ctx context.Context, x imagesim.Transfer) error {
			if x.From == "hung" {
				return passGate(ctx, nil)
			}
			if x.From == "" && x.To == "declines" {
				return errors.New("a layer has a sparse file")
			}
			return nil
		}
		s.holder("hung", sharedImage)
		good, b, declines := s.holder("good", sharedImage), s.add(newHost("b", 9)), s.add(newHost("declines", 9))
		began := time.Now()
		s.ann.start(startOfImage(b, sharedImage))
		if took := time.Since(began); took > links.AskTimeout/100 {
			t.Errorf("the start took %v of virtual time", took)
		}
		s.ann.start(startOfImage(declines, sharedImage))
		s.awaitLenders(b, sharedImage, "declines", "good")
		waittest.Until(t, "the declined loan ends", func() bool { return !good.images.Keeps(sharedImage, "declines") })
	})
}

func TestLoansAreNoCopies(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := withLoans(startSite(t, 1))
		a, b := s.holder("a", annsImage), s.borrower("b", annsImage)
		if only := s.leader().locator.Index.OnlyOn("a", func(string) bool { return true }); len(only) != 1 {
			t.Errorf("only a has %v", only)
		}
		s.lose(a)
		s.ann.refused(startOfImage(b, annsImage), problem.RunnerUnreachable, "is only on runner")
		a.start()
		s.awaitRunner("a")
		a.images.Delete(annsImage)
		s.settle()
		for _, h := range []*host{a, b} {
			_, err := s.ann.try(startOfImage(h, annsImage))
			if p := problem.Of(err); p.GetReason() != problem.NotFound || p.GetField() != "spec.image" {
				t.Errorf("on %s: %v", h.name, err)
			}
		}
	})
}

//skerry:test slow norace
func TestLoansLastUntilTheBorrowerIsRemoved(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := withLoans(startSite(t, 1))
		a, b := s.holder("a", annsImage), s.borrower("b", annsImage)
		a.images.Delete(annsImage)
		time.Sleep(loanExpiry) // virtual
		if !a.images.Keeps(annsImage, "b") || time.Since(b.images.Loan(annsImage).Granted) > 30*time.Minute {
			t.Errorf("the loan was not renewed: %+v", b.images.Loan(annsImage))
		}
		s.lose(b)
		if !a.images.Keeps(annsImage, "b") {
			t.Error("a disconnection has ended the loan")
		}
		call(t, s.runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "b", Force: true})
		s.settle()
		if a.images.Keeps(annsImage, "b") {
			t.Error("the loan has outlived its borrower")
		}
	})
}

// loanExpiry is longer than a lender keeps an image without a renewal.
const loanExpiry = 61 * time.Minute

func TestLoansRotateAndThenUseTheRegistry(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := withLoans(startSite(t, 1))
		for n := range 4 {
			s.holder(fmt.Sprint("a", n), sharedImage)
		}
		s.add(newHost("puller", 9))
		b := s.borrower("b", sharedImage)
		b.images.Report(sharedImage, func(l *imagesim.Loan) { l.Starved = true })
		for _, name := range []string{"a0", "a1", "a2", "a3", "puller"} {
			waittest.Until(t, name+" lends", func() bool { return slices.Contains(b.images.Loan(sharedImage).Lenders, name) })
		}
	})
}

func TestLoansUseNoRegistryOutsideATokensScope(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := withLoans(startSite(t, 1))
		a, puller, b := s.holder("a", sharedImage), s.add(newHost("puller", 9)), s.add(newHost("b", 9))
		tokens := rpc.NewTokenServiceClient(bearer{s.fleet, s.admin}, fleetURL)
		bob := s.instancesAs(call(t, tokens.CreateToken, &skerryv1.CreateTokenRequest{Role: skerryv1.RoleAgent, Subject: "bob", Runners: []string{"b"}}).GetSecret())
		bob.start(startOfImage(b, sharedImage))
		s.lose(a)
		b.images.Report(sharedImage, func(l *imagesim.Loan) { l.Starved = true })
		s.settle()
		if _, err := bob.try(startOfImage(b, sharedImage)); err == nil || puller.images.Has(sharedImage) {
			t.Errorf("the start returned %v, or the image was pulled", err)
		}
		s.ann.start(startOfImage(b, sharedImage))
		s.awaitLenders(b, sharedImage, "puller")
	})
}

func TestLoansCompleteWithinTheLimitsOfSources(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s, gate := withLoans(startSite(t, 1)), make(chan struct{})
		var begun, refused atomic.Int32
		s.OnTransfer = func(ctx context.Context, x imagesim.Transfer) error {
			if x.To == "b0" && refused.Add(1) < 3 {
				return connect.NewError(connect.CodeResourceExhausted, errors.New("the disk is full"))
			}
			begun.Add(1)
			return passGate(ctx, gate)
		}
		s.holder("a", sharedImage)
		for n := range 7 {
			s.borrower(fmt.Sprint("b", n), sharedImage).images.Report(sharedImage, func(l *imagesim.Loan) { l.WantsCopy = true })
		}
		s.settle()
		if begun.Load() != 4 {
			t.Errorf("%d copies have begun", begun.Load())
		}
		close(gate)
		for name, h := range s.hosts {
			waittest.Until(t, name+" has all of it", func() bool { return h.images.Whole(sharedImage) })
		}
	})
}

func TestLoansHoldUpADrainAndARemoval(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := withLoans(startSite(t, 1))
		release := s.holdCopies()
		s.holder("first", sharedImage)
		s.holder("last", sharedImage)
		b := s.borrower("b", sharedImage)
		call(t, s.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "first"})
		s.awaitDrain("first", skerryv1.RunnerDrained, "no executions remain")
		if l := b.images.Loan(sharedImage); l.Urgent || !slices.Equal(l.Lenders, []string{"last"}) {
			t.Errorf("%+v", l)
		}
		call(t, s.runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "first"})
		s.settle()
		_, err := try(t, s.runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "last"})
		wantProblem(t, err, problem.RunnerInUse, "read on demand by b; drain it while it is up (skerry runner drain), or use --force")
		call(t, s.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "last", DeadlineS: new(uint32(5))})
		s.awaitDrain("last", skerryv1.RunnerDrained, "no executions remain; its images are still read by b")
		call(t, s.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "last"})
		s.replaceLeader("last", "b")
		s.settle()
		s.awaitDrain("last", skerryv1.RunnerDraining, "readers of its images: b")
		if !b.images.Loan(sharedImage).Urgent {
			t.Error("the copy is not urgent")
		}
		release()
		s.awaitDrain("last", skerryv1.RunnerDrained, "no executions remain")
	})
}

func TestLoansDoNotBeginAtADrainedRunner(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := withLoans(startSite(t, 1))
		s.holder("drained", sharedImage)
		call(t, s.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "drained"})
		s.awaitDrain("drained", skerryv1.RunnerDrained, "no executions remain")
		b := s.add(newHost("b", 100))
		s.ann.start(startOfImage(b, sharedImage))
		if l := b.images.Loan(sharedImage); l.Active {
			t.Errorf("it has started from a loan: %+v", l)
		}
	})
}

func TestLoansHoldUpAPilotsEnd(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := withLoans(startPoolSite(t, 1))
		release := s.holdCopies()
		pilot := s.pilot(2, 0)
		pilot.images.Put(sharedImage)
		s.settle()
		b := s.borrower("b", sharedImage)
		s.endPilot(pilot, false)
		waittest.Until(t, "the pilot waits", func() bool { return strings.HasSuffix(s.pool().GetPilots()[0].GetEnd().GetMessage(), "its images: b") })
		release()
		s.awaitEnd(pilot)
		if !b.images.Whole(sharedImage) {
			t.Error("the pilot has ended before the copy")
		}
	})
}

func TestLoansOfAMigratingBorrowerAreCompleted(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := withLoans(startSite(t, 1))
		s.holder("a", sharedImage)
		b := s.borrower("b", sharedImage)
		call(t, s.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "b", Migrate: true})
		s.settle()
		if !b.images.Whole(sharedImage) {
			t.Errorf("%+v", b.images.Loan(sharedImage))
		}
	})
}

func TestI7LoansPrefetchOnlyTheAgentsOwnReads(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := withLoans(startSite(t, 1))
		s.holder("a", sharedImage)
		s.borrower("b", sharedImage).images.Report(sharedImage, func(l *imagesim.Loan) {
			l.Reads = []*skerryv1.ImageReads{{Agent: "ann", Parts: []uint64{2, 1}}, {Agent: "bob", Parts: []uint64{3}}}
		})
		s.settle()
		if got := s.borrower("c", sharedImage).images.Loan(sharedImage).Prefetch; !slices.Equal(got, []uint64{2, 1}) {
			t.Error(got)
		}
	})
}
