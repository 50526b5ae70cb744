package coordinator

import (
	"context"
	"fmt"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// children returns clients for count child agents of parent.
func (f *fleet) children(parent string, count int) (all []asker) {
	tokens := rpc.NewTokenServiceClient(bearer{f, f.mustToken(skerryv1.RoleAgent, parent)}, fleetURL)
	for n := range count {
		made := call(f.t, tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: fmt.Sprint("child", n)})
		all = append(all, newAsker(f.t, f, fleetURL, made.GetSecret()))
	}
	return all
}

// watchOnly renews tickets, but never repeats their starts.
func (a asker) watchOnly(ctx context.Context, tickets []uint64) {
	req := &skerryv1.AwaitTurnsRequest{Tickets: tickets, WaitedMs: make([]uint64, len(tickets))}
	for {
		_, _ = a.queue.API.AwaitTurns(ctx, connect.NewRequest(req))
		if !pause.For(ctx, 400*time.Millisecond) {
			return
		}
	}
}

func TestUnusedOffersDoNotKeepARunnerFromOtherAgents(t *testing.T) {
	for name, agents := range map[string]int{"one agent": 1, "a family": 40} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				f, r := startFleet(t, 1), instanceRunner("r1", 1)
				f.attach(r)
				bob := f.asker("bob")
				blocker := bob.start(namedStart("blocker"))
				for _, child := range f.children("ann", agents) {
					var tickets []uint64
					for n := range 40 / agents {
						_, err := child.try(namedStart(fmt.Sprint("idle", n)))
						tickets = append(tickets, problem.Of(err).GetWait().GetTicket())
					}
					go child.watchOnly(t.Context(), tickets)
				}
				time.Sleep(time.Second) // all are watched
				ask(t, "bob", 1, bob.listener)
				r.EndInstance(blocker.GetId())
				time.Sleep(5 * time.Second) // one offer lapses
				wantOrder(t, serve(r, 0, 0), []string{"blocker", "bob0"})
			})
		})
	}
}
