package images

import (
	"context"
	"iter"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// loan is what the leader knows of one incomplete image on one runner. The lock of Loans guards it.
type loan struct {
	loanKey
	wake chan struct{}

	// link is the borrower's. It is nil since the time in disconnected.
	link         *links.Link
	disconnected time.Time
	// reports has those that are active, by owner and without their reads.
	reports map[string]*skerryv1.ImageLoan
	bytes   int64
	// owners has each owner whose copy may have been lent, and users the agents that are known to use the image.
	owners, users map[string]bool
	// asked has the runners that may keep the image for this loan.
	asked map[string]bool
	// lenders are those that the borrower reads from, and source is the one that it copies from.
	lenders []string
	source  string
	// preferred is the lender whose load includes this loan.
	preferred string
	// borrowing counts the starts that are borrowing the image, and borrowed those that have ended.
	borrowing, borrowed int
	managed             bool
}

type pullFunc func(ctx context.Context, borrower routing.Target, reference string, allowed func(runner string) bool) error

// Loans supplies lenders to the runners that load images on demand.
type Loans struct {
	store  statestore.Store
	index  *Index
	copier *Copier
	pull   pullFunc
	reads  *readLists
	added  chan struct{}

	mu sync.Mutex
	// byImage is keyed by image ID and borrower.
	byImage map[string]map[string]*loan
	// load counts the loans that prefer each lender.
	load map[string]int
}

func newLoans(c *Copier, pull pullFunc) *Loans {
	return &Loans{store: c.store, index: c.index, copier: c, pull: pull, reads: newReadLists(agentsIn(c.store)), added: make(chan struct{}, 1),
		byImage: map[string]map[string]*loan{}, load: map[string]int{}}
}

func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// Run is a leader's task. It runs a manager for each loan.
func (s *Loans) Run(ctx context.Context) {
	var managers sync.WaitGroup
	defer managers.Wait()
	sweep := time.NewTicker(time.Minute)
	defer sweep.Stop()
	for ctx.Err() == nil {
		for n := range s.locked() {
			if !n.managed {
				n.managed = true
				managers.Go(func() { manage(ctx, s, n) })
			}
		}
		select {
		case <-s.added:
		case <-sweep.C:
			s.reads.dropPurged()
		case <-ctx.Done():
		}
	}
}

// locked yields all loans while it holds mu.
func (s *Loans) locked() iter.Seq[*loan] {
	return func(yield func(*loan) bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, loans := range s.byImage {
			for _, n := range loans {
				if !yield(n) {
					return
				}
			}
		}
	}
}

// change calls do under mu.
func (s *Loans) change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// open finds or adds a loan. It needs mu.
func (s *Loans) open(l *links.Link, id, owner string) *loan {
	n := s.byImage[id][l.Name]
	if n == nil {
		n = &loan{loanKey: loanKey{l.Name, id}, link: l, wake: make(chan struct{}, 1), reports: map[string]*skerryv1.ImageLoan{},
			owners: map[string]bool{"": true}, users: map[string]bool{}, asked: map[string]bool{}}
		put(s.byImage, id, l.Name, n)
		signal(s.added)
	}
	n.owners[owner] = true
	return n
}

// begin keeps a loan open until done, by when the borrower has reported it or does not need it.
func (s *Loans) begin(l *links.Link, img *indexedImage, agent string) (_ *loan, done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.open(l, img.id, img.agent)
	n.users[agent] = true
	n.borrowing++
	return n, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		n.borrowing--
		n.borrowed++
		signal(n.wake)
	}
}

func (s *Loans) noteAsked(n *loan, lenders ...offer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range lenders {
		n.asked[o.link.Name] = true
	}
}

// connect replaces a runner's reports.
func (s *Loans) connect(l *links.Link, images []*skerryv1.IndexedImage) {
	s.reads.take(images)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, loans := range s.byImage {
		if n := loans[l.Name]; n != nil {
			n.link = l
			clear(n.reports)
		}
	}
	for _, m := range images {
		s.apply(l, m)
	}
}

func (s *Loans) update(l *links.Link, images []*skerryv1.IndexedImage) {
	s.reads.take(images)
	if !s.index.follows(l) { // a newer link has replaced it
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range images {
		s.apply(l, m)
	}
}

// apply needs mu.
func (s *Loans) apply(l *links.Link, m *skerryv1.IndexedImage) {
	report := m.GetLoan()
	if !report.GetActive() {
		if n := s.byImage[m.GetId()][l.Name]; n != nil {
			delete(n.reports, m.GetAgent())
			signal(n.wake)
		}
		return
	}
	n := s.open(l, m.GetId(), m.GetAgent())
	if len(n.reports) == 0 {
		n.link, n.lenders = l, report.GetLenders()
		for _, lender := range n.lenders {
			n.asked[lender] = true
		}
	}
	n.reports[m.GetAgent()] = &skerryv1.ImageLoan{WantsCopy: report.GetWantsCopy(), Starved: report.GetStarved(), Reference: report.GetReference()}
	for _, reads := range report.GetReads() {
		n.users[reads.GetAgent()] = true
	}
	n.bytes = 0
	for _, layer := range m.GetLayers() {
		n.bytes += layer.GetSize()
	}
	signal(n.wake)
}

func (s *Loans) disconnect(l *links.Link) {
	for n := range s.locked() {
		if n.link == l {
			n.link, n.disconnected = nil, time.Now()
		}
	}
}

func (s *Loans) wakeAll() {
	for n := range s.locked() {
		signal(n.wake)
	}
}

// wakeBorrowers follows a change of some images' complete copies.
func (s *Loans) wakeBorrowers(images []*skerryv1.IndexedImage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range images {
		if m.GetLoan() != nil {
			continue
		}
		for _, n := range s.byImage[m.GetId()] {
			signal(n.wake)
		}
	}
}
