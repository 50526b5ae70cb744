package envmgr

import (
	"strings"
	"testing"
)

type namedManager struct {
	plainManager
	name string
}

func (m namedManager) Name() string { return m.name }

func TestStarterBase(t *testing.T) {
	b := newBed(t, func(c *Config) { c.Managers = []Manager{namedManager{name: "pip"}, namedManager{name: "conda"}} })
	create := func(c Caller, req CreateRequest) Revision {
		t.Helper()
		_, rev, err := b.Create(t.Context(), c, req)
		if err != nil {
			t.Fatal(err)
		}
		return rev
	}
	// After a failure, the next use tries another manager.
	for _, manager := range []string{"conda", "pip"} {
		hold, fails := make(chan struct{}), manager == "conda"
		b.worker.mu.Lock()
		b.hold["numpy"], b.fail["numpy"] = hold, fails
		b.worker.mu.Unlock()
		base := create(owner, CreateRequest{Name: "python-base"})
		if again := create(Caller{Agent: "other"}, CreateRequest{Name: "Python-Base"}); again.ID != base.ID || base.Manager != manager {
			t.Fatalf("built %s with %s, and %s", base.ID, base.Manager, again.ID)
		}
		own := create(owner, CreateRequest{Name: manager, Base: base.Environment})
		close(hold)
		own = b.ended(own)
		if own.Parent != base.ID || fails != (own.State == Failed) || fails && !strings.Contains(own.Failure.Detail, "it is broken") {
			t.Fatalf("%s: %+v %+v", manager, own, own.Failure)
		}
		if err := b.Service.Delete(t.Context(), owner, base.Environment); reason(err) != Protected {
			t.Errorf("an agent deletes the base: %v", err)
		}
	}
	if _, _, err := b.Create(t.Context(), owner, CreateRequest{Name: "r-base"}); err == nil {
		t.Error("r-base was accepted without a manager for R")
	}
}
