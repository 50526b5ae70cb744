package diskuse

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"

	"skerry.internal/runnerd/upkeep"
)

// cachedSpace reports a full disk until it is refreshed.
type cachedSpace struct {
	left  atomic.Int64
	truly int64
}

func (s *cachedSpace) Limits(context.Context) ([]upkeep.Limit, error) {
	return []upkeep.Limit{{Text: "disk", Unit: "bytes", Left: s.left.Load(), Low: 50, Reserve: 100}}, nil
}
func (s *cachedSpace) Refresh() { s.left.Store(s.truly) }
func (s *cachedSpace) Refused() {}

func TestAdmitSeesSpaceThatWasJustFreed(t *testing.T) {
	for truly, admitted := range map[int64]bool{1000: true, -100: false} {
		space := &cachedSpace{truly: truly}
		space.left.Store(-100)
		g := NewGuard(space, slog.New(slog.DiscardHandler))
		go g.Run(t.Context(), func(context.Context, string) (map[string]*Use, error) { return map[string]*Use{}, nil })
		if err := g.Admit(t.Context(), "ann"); (err == nil) != admitted {
			t.Errorf("with %d bytes left: %v", truly, err)
		}
	}
}

func TestAdmitShrinksOnlyTheCachesThatItMust(t *testing.T) {
	space := &cachedSpace{truly: -100}
	space.left.Store(-100)
	g := NewGuard(space, slog.New(slog.DiscardHandler))
	go g.Run(t.Context(), func(context.Context, string) (map[string]*Use, error) { return map[string]*Use{}, nil })
	for range 3 {
		g.AddCache(func(_ context.Context, enough func() bool) bool {
			space.truly += 60
			return enough()
		})
	}
	if err := g.Admit(t.Context(), "ann"); err != nil || space.truly != 20 {
		t.Errorf("got %v with %d bytes left", err, space.truly)
	}
}
