package links

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/proto/link"
)

// begin returns a link whose runner never responds.
func begin(t *testing.T, s *Set, name string) *Link {
	t.Helper()
	near, far := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, far) }()
	conn, err := link.NewClientConn(t.Context(), near)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	l := New(name, 1, "", conn)
	l.Generation, _ = s.Begin()
	return l
}

func TestNoLinkOutlivesADrop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSet()
		connected, connecting := begin(t, s, "a"), begin(t, s, "b")
		if !s.Add(connected) {
			t.Fatal("the first link was refused")
		}
		s.Drop()
		if s.Add(connecting) {
			t.Error("a link that began before the drop was added")
		}
		if s.Get("a") != nil || s.Count() != 0 || len(s.Sample(2, false)) != 0 || !connected.Ended() {
			t.Errorf("after the drop: %d links, sample %v, ended %v", s.Count(), s.Sample(2, false), connected.Ended())
		}
		if next := begin(t, s, "b"); !s.Add(next) || s.Get("b") != next {
			t.Error("a link that began after the drop was not added")
		}
	})
}

func TestADroppedRunnerHasOneGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSet()
		l := begin(t, s, "a")
		s.Add(l)
		s.Drop()
		began, down := time.Now(), make(chan time.Duration, 2)
		for range 2 {
			s.Remove(l, time.Minute, func() { down <- time.Since(began) })
			time.Sleep(time.Second) // virtual time: a second Remove must not restart the timer
		}
		if after := <-down; after != time.Minute {
			t.Errorf("the runner was down after %v", after)
		}
	})
}
