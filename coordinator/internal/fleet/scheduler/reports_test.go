package scheduler

import (
	"io"
	"net"
	"testing"
	"time"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/schedule"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type fixedClock struct {
	statestore.Store
	now time.Time
}

func (c fixedClock) Now() time.Time { return c.now }

// connectRunner reports a runner with two chips, of which so many are free.
func connectRunner(t *testing.T, s *Scheduler, name string, free uint32) *links.Link {
	t.Helper()
	near, far := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, far) }()
	conn, err := link.NewClientConn(t.Context(), near)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	l := links.New(name, 1, "", conn)
	l.Take(&skerryv1.WatchWorkspacesResponse{Scheduling: &skerryv1.SchedulingReport{Chips: []*skerryv1.ChipGroup{{Count: 2, Usable: 2, Free: free}}}})
	s.Reported(l)
	return l
}

func TestAReservationOutlastsAPlanBeforeTheDisconnectionIsReported(t *testing.T) {
	clock := fixedClock{now: time.Now()}
	s := New(clock, links.NewSet(), func() Settings { return Settings{} })
	home := connectRunner(t, s, "home", 1)
	connectRunner(t, s, "other", 2)
	gang := &schedule.Request{ID: "gang", Since: clock.now.Add(-time.Hour), Chips: 2, Nodes: 2, Runners: [][]string{{"home"}}, Others: []string{"other"}}
	long := &schedule.Request{ID: "long", Since: clock.now, ReserveAfter: time.Hour, Chips: 2, Limit: time.Hour, Runners: [][]string{{"other"}}}
	wantWaiting := func(when string, requests ...*schedule.Request) {
		t.Helper()
		s.plan(requests...)
		if d := s.Decision("long"); d.Runners != nil {
			t.Fatalf("%s, the long request passed the gang: %v", when, d)
		}
	}

	wantWaiting("at first", gang, long)
	_ = home.Conn.Close()
	<-home.Conn.Done()
	wantWaiting("after the link's end", long)
	s.Disconnected(home)
	wantWaiting("after the report", long)
}
