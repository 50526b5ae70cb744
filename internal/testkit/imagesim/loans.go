package imagesim

import (
	"context"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/imagefeed"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Loan is the state of an incomplete image.
type Loan struct {
	Active, WantsCopy, Starved, Urgent bool
	Reads                              []*skerryv1.ImageReads
	Prefetch                           []uint64
	// Lenders are the last ones. Granted is when they were set, and is zero after a restart.
	Lenders []string
	Granted time.Time
}

func (l *Loan) setLenders(lenders []*skerryv1.ImageLender) {
	l.Lenders, l.Granted = nil, time.Now()
	for _, lender := range lenders {
		l.Lenders = append(l.Lenders, lender.GetSource().GetRunner())
	}
}

type lent struct {
	image    imagefeed.Key
	borrower string
}

func referenceOf(image *skerryv1.IndexedImage) string {
	repository, _, _ := strings.Cut(image.Names[0].Text, ":")
	return repository + "@" + image.Id
}

func (c *catalog) Describe(key imagefeed.Key) *skerryv1.IndexedImage {
	l := c.loans[key]
	if l == nil {
		return c.images[key]
	}
	image := proto.CloneOf(c.images[key])
	image.Loan = &skerryv1.ImageLoan{Active: l.Active, WantsCopy: l.WantsCopy, Starved: l.Starved, Lenders: l.Lenders, Reads: l.Reads}
	if image.Agent == "" {
		image.Loan.Reference = referenceOf(image)
	}
	return image
}

// WithLoans makes a new store lend images, and borrow those of which it lacks 32 MiB.
func (s *Store) WithLoans() *Store {
	s.catalog.access.Lends, s.catalog.access.BorrowsFromBytes = true, 32<<20
	s.catalog.loans, s.catalog.kept = map[imagefeed.Key]*Loan{}, map[lent]time.Time{}
	return s
}

// Whole reports whether all of an image is stored.
func (s *Store) Whole(ref string) bool {
	key := keyOf(s.world.images[ref])
	s.catalog.Lock()
	defer s.catalog.Unlock()
	return s.catalog.images[key] != nil && s.catalog.loans[key] == nil
}

// Loan returns the zero value unless the image is incomplete.
func (s *Store) Loan(ref string) Loan {
	s.catalog.Lock()
	defer s.catalog.Unlock()
	if l := s.catalog.loans[keyOf(s.world.images[ref])]; l != nil {
		return *l
	}
	return Loan{}
}

// Report changes the loan of an image, if that is incomplete.
func (s *Store) Report(ref string, change func(*Loan)) {
	key := keyOf(s.world.images[ref])
	s.catalog.Lock()
	defer s.catalog.Unlock()
	if l := s.catalog.loans[key]; l != nil {
		change(l)
		s.feed.Changed(key)
	}
}

// Keeps reports whether the store keeps an image for a borrower.
func (s *Store) Keeps(ref, borrower string) bool {
	s.catalog.Lock()
	defer s.catalog.Unlock()
	return time.Now().Before(s.catalog.kept[lent{keyOf(s.world.images[ref]), borrower}])
}

// Delete removes an image, which the store still keeps for its borrowers.
func (s *Store) Delete(ref string) {
	key := keyOf(s.world.images[ref])
	s.catalog.Lock()
	defer s.catalog.Unlock()
	delete(s.catalog.images, key)
	delete(s.catalog.loans, key)
	s.feed.Changed(key)
}

// Restart forgets grants, and what the store has lent.
func (s *Store) Restart() {
	s.catalog.Lock()
	defer s.catalog.Unlock()
	clear(s.catalog.kept)
	for _, l := range s.catalog.loans {
		l.Granted, l.Urgent = time.Time{}, false
	}
}

func (w *World) onLoan(ctx context.Context, t Transfer) error {
	if w.OnLoan == nil {
		return nil
	}
	return w.OnLoan(ctx, t)
}

func (s calls) LendImage(ctx context.Context, req *connect.Request[skerryv1.LendImageRequest]) (*connect.Response[skerryv1.LendImageResponse], error) {
	m := req.Msg
	if err := s.world.onLoan(ctx, Transfer{s.runner, m.Borrower, m.Id}); err != nil {
		return nil, err
	}
	if s.world.images[m.Id].GetAgent() != m.Agent || !s.Whole(m.Id) && !s.Keeps(m.Id, m.Borrower) {
		return nil, problem.Connect(problem.Missing("id", "no such image"))
	}
	s.catalog.Lock()
	defer s.catalog.Unlock()
	s.catalog.kept[lent{imagefeed.Key{Agent: m.Agent, ID: m.Id}, m.Borrower}] = time.Now().Add(time.Duration(m.KeepS) * time.Second)
	return connect.NewResponse(&skerryv1.LendImageResponse{Tree: m.Id}), nil
}

func (s calls) BorrowImage(ctx context.Context, req *connect.Request[skerryv1.BorrowImageRequest]) (*connect.Response[skerryv1.BorrowImageResponse], error) {
	out := &skerryv1.BorrowImageResponse{}
	if why := s.world.onLoan(ctx, Transfer{"", s.runner, req.Msg.Id}); why != nil {
		out.Declined = why.Error()
	}
	image := s.world.images[req.Msg.Id]
	s.catalog.Lock()
	defer s.catalog.Unlock()
	if key := keyOf(image); out.Declined == "" && s.catalog.images[key] == nil {
		l := &Loan{Active: true, Prefetch: req.Msg.Prefetch}
		l.setLenders(req.Msg.Lenders)
		s.catalog.images[key], s.catalog.loans[key] = image, l
		s.feed.Changed(key)
	}
	return connect.NewResponse(out), nil
}

func (s calls) RenewImageLoan(_ context.Context, req *connect.Request[skerryv1.RenewImageLoanRequest]) (*connect.Response[skerryv1.RenewImageLoanResponse], error) {
	s.Report(req.Msg.Id, func(l *Loan) {
		l.setLenders(req.Msg.Lenders)
		l.Urgent = req.Msg.Urgent
	})
	return connect.NewResponse(&skerryv1.RenewImageLoanResponse{}), nil
}

func (s calls) CompleteImage(ctx context.Context, req *connect.Request[skerryv1.CompleteImageRequest]) (*connect.Response[skerryv1.CompleteImageResponse], error) {
	if err := s.transfer(ctx, req.Msg.Lender.Source.Runner, req.Msg.Id); err != nil {
		return nil, err
	}
	if s.Has(req.Msg.Id) {
		s.Put(req.Msg.Id)
	}
	return connect.NewResponse(&skerryv1.CompleteImageResponse{}), nil
}
