package mcphttp

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestOneRequestMakesConcurrentCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turn, end, err := newMCPTurns().begin(t.Context(), "ann")
		if err != nil {
			t.Fatal(err)
		}
		defer end()
		ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), mcpTurnKey{}, turn), time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				if err := outOfTurn(ctx, func() { time.Sleep(time.Second) }); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if !turn.held {
			t.Error("the request continues without a turn")
		}
	})
}
