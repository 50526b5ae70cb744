package coordinator

import (
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A timer fires once and not before it is due by the clock of who leads, however
// the clocks of those who lead one after the other differ.
//
//skerry:test slow
func TestTimersUnderClocksThatDiffer(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 3)
		first := f.leader()
		first.ahead.Store(int64(90 * time.Second))
		secret := f.mustToken(skerryv1.RoleAgent, "ann")
		create := func(n *node, after time.Duration, message string) {
			if _, err := n.at(secret).timers.CreateTimer(t.Context(), connect.NewRequest(&skerryv1.CreateTimerRequest{AfterMs: uint64(after.Milliseconds()), Message: message})); err != nil {
				t.Fatal(err)
			}
		}
		inbox := func() []string {
			res, err := f.leader().at(secret).inbox.ReadInbox(t.Context(), read(0, 0))
			if err != nil {
				return nil
			}
			var all []string
			for _, e := range res.Msg.GetEntries() {
				all = append(all, e.GetText())
			}
			return all
		}
		create(first, time.Second, "soon")
		create(first, 30*time.Second, "later")
		waittest.Until(f.t, "the first has fired", func() bool { return len(inbox()) == 1 })
		for _, n := range f.followers() {
			n.ahead.Store(int64(-90 * time.Second))
		}
		first.kill()
		second := f.leader()
		// By its clock the first is not due for a long time yet, and has fired; the
		// other is due in three minutes.
		create(second, time.Second, "of the second")
		waittest.Until(f.t, "its own has fired", func() bool { return len(inbox()) == 2 })
		if got := inbox(); got[0] != "soon" || got[1] != "of the second" {
			t.Fatalf("fired %q", got)
		}
		second.ahead.Store(int64(5 * time.Minute)) // noticed within clockCheck
		waittest.Until(f.t, "all have fired", func() bool { return len(inbox()) == 3 })
		second.ahead.Store(int64(-time.Hour))
		create(second, time.Second, "last")
		waittest.Until(f.t, "the last has fired", func() bool { return len(inbox()) == 4 })
		if got := inbox(); len(got) != 4 || got[2] != "later" || got[3] != "last" {
			t.Errorf("fired %q", got)
		}
	})
}

// A token ends by the clock, calls under way with it too, when the clock jumps
// over its end.
//
//skerry:test slow
func TestTokenEndsWhenTheClockJumps(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var ahead atomic.Int64
		k := startWithDeps(t, testConfig(t.TempDir()), Deps{Logger: testLogger(t), Clock: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }})
		secret, _, err := k.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "ann", ExpiresS: 3600})
		if err != nil {
			t.Fatal(err)
		}
		ann := k.as(secret)
		stream, err := ann.inbox.WatchInbox(t.Context(), connect.NewRequest(&skerryv1.WatchInboxRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = stream.Close() }()
		ended := make(chan error, 1)
		go func() {
			for stream.Receive() { //nolint:revive // its end is waited for
			}
			ended <- stream.Err()
		}()
		waittest.Until(k.t, "the call is under way", func() bool {
			return len(k.authorizer.Calls.Keys()) > 0
		})
		ahead.Store(int64(2 * time.Hour))
		select {
		case err := <-ended:
			if p := problem.Of(err); p == nil || p.GetReason() != problem.Unauthenticated {
				t.Errorf("the call ended with %v", err)
			}
		case <-time.After(waittest.Limit(t)):
			t.Error("the call goes on after its token has expired")
		}
		if _, err := ann.inbox.ReadInbox(t.Context(), read(0, 0)); connect.CodeOf(err) != connect.CodeUnauthenticated {
			t.Errorf("a call with the expired token: %v", err)
		}
	})
}
