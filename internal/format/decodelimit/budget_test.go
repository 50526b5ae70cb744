package decodelimit

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
)

// claim is one call of Reserve, in the model and in the Budget.
type claim struct {
	caller string
	size   int64
	// state is the model's: waits, holds, refused or left.
	state  string
	cancel context.CancelFunc

	reserved *Reservation
	err      error
}

// budgetModel states the rules of a Budget.
type budgetModel struct {
	capacity   int64
	maxWaiting int
	shared     bool
	// claims are in the order of their calls.
	claims []*claim
}

func (m *budgetModel) sum(caller string) (own, all int64, waiting int) {
	for _, c := range m.claims {
		switch {
		case c.state == "holds":
			all += c.size
			if c.caller == caller {
				own += c.size
			}
		case c.state == "waits" && c.caller == caller:
			waiting++
		}
	}
	return own, all, waiting
}

func (m *budgetModel) fits(caller string, size int64) bool {
	own, all, waiting := m.sum(caller)
	if !m.shared {
		return waiting == 0 && own+size <= m.capacity
	}
	free := m.capacity - all - size
	return free >= m.capacity/8 || own <= free
}

func (m *budgetModel) add(c *claim) {
	switch _, _, waiting := m.sum(c.caller); {
	case m.fits(c.caller, c.size):
		c.state = "holds"
	case waiting < m.maxWaiting:
		c.state = "waits"
	default:
		c.state = "refused"
	}
	m.claims = append(m.claims, c)
}

// wake serves each caller's claims in their order.
func (m *budgetModel) wake() {
	blocked := map[string]bool{}
	for _, c := range m.claims {
		if c.state != "waits" || blocked[c.caller] {
			continue
		}
		if own, _, _ := m.sum(c.caller); own+c.size <= m.capacity {
			c.state = "holds"
		} else {
			blocked[c.caller] = true
		}
	}
}

func (c *claim) actual() string {
	switch {
	case c.reserved != nil:
		return "holds"
	case errors.Is(c.err, ErrBusy):
		return "refused"
	case errors.Is(c.err, context.Canceled):
		return "left"
	}
	return "waits"
}

func (c *claim) leave() {
	c.cancel()
	synctest.Wait()
	c.reserved.Release()
	c.reserved.Release()
	if c.reserved != nil {
		c.reserved, c.err = nil, context.Canceled
	}
	c.state = "left"
}

func (m *budgetModel) step(t *testing.T, b *Budget, random *rand.Rand) {
	size := random.Int64N(m.capacity / 3)
	if m.maxWaiting > 0 { // nobody waits for nothing
		size++
	}
	if len(m.claims) == 0 || random.IntN(2) == 0 {
		ctx, cancel := context.WithCancel(t.Context())
		c := &claim{caller: fmt.Sprint(random.IntN(3)), size: size, cancel: cancel}
		m.add(c)
		go func() { c.reserved, c.err = b.Reserve(ctx, c.caller, size) }()
		return
	}
	switch c, action := m.claims[random.IntN(len(m.claims))], random.IntN(4); {
	case action == 0 && c.state == "holds":
		want := size <= c.size || m.fits(c.caller, size-c.size)
		if got := c.reserved.Grow(size); got != want {
			t.Fatalf("growing %+v to %d: %t", c, size, got)
		}
		if want {
			c.size = max(c.size, size)
		}
	case action == 1 && c.state == "holds":
		c.reserved.Shrink(size)
		c.size = min(c.size, size)
	default:
		c.leave()
	}
	m.wake()
}

func TestI10BudgetsFollowTheModel(t *testing.T) {
	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			m := &budgetModel{capacity: 6 + random.Int64N(60), shared: seed%2 == 0}
			b := NewSharedBudget(m.capacity)
			if !m.shared {
				m.maxWaiting = random.IntN(4)
				b = NewBudget(m.capacity, m.maxWaiting)
			}
			for step := range 200 {
				m.step(t, b, random)
				synctest.Wait()
				for _, c := range m.claims {
					if c.actual() != c.state {
						t.Fatalf("seed %d, step %d: %+v %s", seed, step, c, c.actual())
					}
				}
				if _, all, _ := m.sum(""); b.Held() != all || m.shared && all > m.capacity {
					t.Fatalf("seed %d, step %d: %d of %d are held, want %d", seed, step, b.Held(), m.capacity, all)
				}
				m.claims = slices.DeleteFunc(m.claims, func(c *claim) bool { return c.state == "refused" || c.state == "left" })
			}
			for _, c := range m.claims {
				c.leave()
			}
			if b.Held() != 0 || len(b.accounts) > 0 {
				t.Errorf("seed %d: %d units and %d accounts are left", seed, b.Held(), len(b.accounts))
			}
		})
	}
}

func TestI10EachCallerLeavesAPartOfASharedBudget(t *testing.T) {
	b := NewSharedBudget(1024)
	for caller, want := range []int{896, 64, 32, 16} {
		got := 0
		for ; got <= 1024; got++ {
			if _, err := b.Reserve(t.Context(), fmt.Sprint(caller), 1); err != nil {
				break
			}
		}
		if got != want {
			t.Errorf("caller %d got %d, want %d", caller, got, want)
		}
	}
}
