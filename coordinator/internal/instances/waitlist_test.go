package instances

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/proto/problem"
)

func TestWaitlistFollowsStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l waitlist
		ann := auth.Identity{Subject: "ann"}
		full := problem.Connect(problem.New(connect.CodeResourceExhausted, problem.LimitExceeded, "", "the runner is full").Retry())
		call := func(key string, err error) {
			note, done := l.track(ann, key)
			note(err)
			done(err)
		}
		expect := func(want string) {
			t.Helper()
			got := ""
			for _, s := range l.list(func(string, []string) bool { return true }) {
				got = fmt.Sprint(got, s.Count, " ", time.Since(s.Since.AsTime()), " ", s.WaitingFor)
			}
			if got != want {
				t.Errorf("listed %q, want %q", got, want)
			}
		}
		call("a", full)
		time.Sleep(5 * time.Second)
		for _, key := range []string{"a", "b", "c"} {
			call(key, full)
		}
		expect("3 5s capacity: the runner is full")
		call("a", nil)
		call("b", errors.New("no such image"))
		expect("1 0s capacity: the runner is full")

		note, done := l.track(ann, "")
		note(full)
		time.Sleep(time.Minute) // the client of c has given up
		expect("1 1m0s capacity: the runner is full")
		done(nil)
		expect("")
		if len(l.agents) > 0 {
			t.Errorf("%v remains", l.agents)
		}
	})
}
