package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"skerry.internal/internal/testkit/imagesim"
	"skerry.internal/internal/testkit/suitetest"
)

//skerry:test slow norace
func TestLoansFollowTheModel(t *testing.T) {
	for seed := range suitetest.Size(3, 40) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				m := loanModel{loanSite: withLoans(startSite(t, 1)), down: map[string]bool{}}
				for n := range 6 {
					m.names = append(m.names, m.add(newHost(fmt.Sprint("r", n), 100)).name)
				}
				random := rand.New(rand.NewPCG(uint64(seed), 0))
				for range 50 {
					h, event := m.hosts[m.names[random.IntN(len(m.names))]], random.IntN(12)
					t.Log(h.name, "event", event)
					m.apply(h, event)
					time.Sleep(35 * time.Second) // virtual, and longer than a lender's backoff
					for _, name := range m.up() {
						m.check(name)
					}
				}
			})
		})
	}
}

// loanModel derives from the runners' stores which loans there must be.
type loanModel struct {
	*loanSite
	names []string
	down  map[string]bool
}

func (m loanModel) up() []string {
	return slices.DeleteFunc(slices.Clone(m.names), func(name string) bool { return m.down[name] })
}

func (m loanModel) holders() []string {
	return slices.DeleteFunc(m.up(), func(name string) bool { return !m.hosts[name].images.Whole(sharedImage) })
}

func (m loanModel) apply(h *host, event int) {
	switch {
	case m.down[h.name]:
		h.start()
		m.awaitRunner(h.name)
		delete(m.down, h.name)
	case event == 0:
		m.replaceLeader(m.up()...)
	case event == 1:
		m.lose(h)
		h.images.Restart()
		m.down[h.name] = true
	case event <= 3:
		h.images.Delete(sharedImage)
	case event == 4:
		h.images.Report(sharedImage, func(l *imagesim.Loan) { l.Active = !l.Active })
	case event == 5:
		h.images.Report(sharedImage, func(l *imagesim.Loan) { l.WantsCopy = true })
	case event == 6 || len(m.holders()) == 0:
		h.images.Put(sharedImage)
	default:
		m.ann.start(startOfImage(h, sharedImage))
	}
}

func (m loanModel) check(borrower string) {
	loan := m.hosts[borrower].images.Loan(sharedImage)
	keepers := slices.DeleteFunc(m.up(), func(name string) bool { return !m.hosts[name].images.Keeps(sharedImage, borrower) })
	able := slices.Compact(slices.Sorted(slices.Values(slices.Concat(keepers, m.holders()))))
	switch {
	case !loan.Active && len(keepers) > 0:
		m.t.Fatalf("%v keep the image for %s, which does not need it", keepers, borrower)
	case !loan.Active || len(able) == 0:
	case loan.WantsCopy:
		m.t.Fatalf("%s has not copied the image from one of %v", borrower, able)
	case len(keepers) != min(3, len(able)) || !slices.Equal(slices.Sorted(slices.Values(loan.Lenders)), keepers):
		m.t.Fatalf("%s reads from %v, but %v keep the image and %v could", borrower, loan.Lenders, keepers, able)
	case time.Since(loan.Granted) > 20*time.Minute:
		m.t.Fatalf("the grants of %s are from %v", borrower, loan.Granted)
	}
}
