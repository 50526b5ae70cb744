package mcphttp

import (
	"context"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// takeTurn waits for a turn and tells by name when it came.
func takeTurn(t *testing.T, turns *mcpTurns, caller, name string, came *[]string, long time.Duration) {
	t.Helper()
	go func() {
		turn, end, err := turns.begin(t.Context(), caller)
		defer end()
		if err != nil {
			t.Error(err)
			return
		}
		*came = append(*came, name)
		time.Sleep(long) // of the bubble's clock
		turn.give()
	}()
	synctest.Wait()
}

// However much others ask for, who asks for little does not wait for all of it.
func TestMCPTurnsGoToWhoHadLeast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := newMCPTurns()
		turns.free = 1
		var came []string
		for _, name := range []string{"a1", "a2", "b1", "b2"} {
			takeTurn(t, turns, name[:1], name, &came, time.Second)
		}
		time.Sleep(500 * time.Millisecond) // of the bubble's clock: in the midst of a turn
		takeTurn(t, turns, "quiet", "quiet", &came, time.Millisecond)
		takeTurn(t, turns, "quiet", "quiet", &came, time.Millisecond)
		time.Sleep(time.Minute) // of the bubble's clock: all have had theirs
		synctest.Wait()
		if want := []string{"a1", "b1", "quiet", "quiet", "a2", "b2"}; !slices.Equal(came, want) {
			t.Errorf("turns went to %q, want %q", came, want)
		}
		if turns.free != 1 {
			t.Errorf("%d turns are free", turns.free)
		}
	})
}

// Who leaves while waiting, or when its turn comes, keeps none.
func TestMCPTurnsOfWhoLeftAreFree(t *testing.T) {
	turns := newMCPTurns()
	free := turns.free
	for range 1000 {
		ctx, leave := context.WithCancel(t.Context())
		turn, end, err := turns.begin(ctx, "a")
		if err != nil {
			t.Fatal(err)
		}
		turn.give()
		again := make(chan struct{})
		go func() { defer close(again); _ = turn.take(ctx) }() // a call that goes on without its client
		go leave()
		end()
		<-again
	}
	if turns.free != free {
		t.Errorf("%d of %d turns are free", turns.free, free)
	}
}

// lazy is a client that reads when others have had their turn.
type lazy struct {
	*httptest.ResponseRecorder
	turns *mcpTurns
}

func (l lazy) Write(p []byte) (int, error) {
	_, end, err := l.turns.begin(context.Background(), "other")
	end()
	if err != nil {
		return 0, err
	}
	return l.ResponseRecorder.Write(p)
}

func TestWhoReadsSlowlyHasNoTurn(t *testing.T) {
	turns := newMCPTurns()
	turns.free = 1
	turn, end, err := turns.begin(t.Context(), "slow")
	defer end()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := (mcpWriter{lazy{httptest.NewRecorder(), turns}, turn}).Write([]byte("x")); err != nil {
		t.Error(err)
	}
}
