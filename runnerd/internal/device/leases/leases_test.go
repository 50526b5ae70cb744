package leases

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/lease"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI12OnlyTheTasksOwnEndKeepsItsCode(t *testing.T) {
	type verdict = skerryv1.Verdict
	for want, c := range map[string]struct {
		*verdict
		lease.Stage
	}{
		"false &{75 0 }": {&verdict{Kind: "exited", ExitCode: new(int32(75))}, lease.Verdict},
		"false &{137 0 the command was stopped (cancelled)}": {&verdict{Kind: "cancelled"}, lease.Verdict},
		"true <nil>":          {&verdict{Kind: "exited", ExitCode: new(int32(75))}, lease.Queue},
		"false &{125 11 }":    {&verdict{Kind: "signaled", Signal: "SIGSEGV"}, lease.Verdict},
		"false &{0 0 shared}": {&verdict{Kind: "exited", Hint: "shared"}, lease.Verdict},
		"false &{125 0 the command was hit by the cluster (drain)}": {&verdict{Kind: "exited", Owner: "cluster", Cause: "drain"}, lease.Verdict},
		"false &{137 0 late; to allow more, use --timeout}":         {&verdict{Kind: "timed_out", ExitCode: new(int32(0)), Detail: "late"}, lease.Verdict},
		"false &{125 0 the command did not start (exited)}":         {&verdict{Kind: "exited"}, lease.Queue},
	} {
		r := result(c.verdict, c.Stage)
		if got := fmt.Sprint(r.Expired, r.End); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// counter is an instance that may lease three devices. Each lease lasts a second.
type counter struct {
	Commands
	t    *testing.T
	held atomic.Uint32
}

func (c *counter) Held() (held, granted uint32) { return c.held.Load(), 3 }

func (c *counter) Submit(ctx context.Context, q lease.Request) (string, error) {
	pause.For(ctx, time.Millisecond) // for the coordinator
	if held := c.held.Add(q.Count); held > 3 {
		c.t.Errorf("it holds %d devices", held)
	}
	time.AfterFunc(time.Second, func() { c.held.Add(-q.Count) })
	return "ex", nil
}

func TestCallersStayWithinTheGrantAndKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		commands, served := &counter{t: t}, make(chan int, maxWaiting)
		c := newChannel(commands)
		submit := func(count int) error {
			_, err := c.submit(t.Context(), lease.Request{Count: uint32(count)}, func(string) {})
			return err
		}
		for i := range maxWaiting {
			go func() {
				if err := submit(1 + i%3); err != nil {
					t.Error(err)
				}
				served <- i
			}()
			synctest.Wait()
		}
		if more, larger := submit(1), submit(4); !errors.Is(more, errCrowded) || !strings.Contains(fmt.Sprint(larger), "at most 3") {
			t.Errorf("one more caller: %v; too many devices: %v", more, larger)
		}
		for i := range maxWaiting {
			if got := <-served; got != i {
				t.Errorf("caller %d got turn %d", got, i)
			}
		}
	})
}

func TestI10AFamilyCannotTakeAllLeaseConnections(t *testing.T) {
	defer func(all *decodelimit.Budget) { connections = all }(connections)
	connections = decodelimit.NewSharedBudget(16)
	synctest.Test(t, func(t *testing.T) {
		commands := &counter{t: t}
		commands.held.Store(3)
		ctx, leave := context.WithCancel(t.Context())
		for _, want := range []struct {
			family  string
			charged int32
		}{{"ann", 14}, {"ann", 0}, {"bob", 1}} {
			c := newChannel(commands)
			for range maxWaiting {
				go c.submit(decodelimit.WithCaller(ctx, want.family), lease.Request{Count: 1}, func(string) {})
				synctest.Wait()
			}
			if got := c.waiting.Load(); got != ownConnections+want.charged {
				t.Errorf("%d callers wait in an instance of %s", got, want.family)
			}
		}
		leave()
		synctest.Wait()
		if held := connections.Held(); held != 0 {
			t.Errorf("%d are held after the callers have left", held)
		}
	})
}

func TestI7TheDaemonKeepsNothingOfAMalformedRequest(t *testing.T) {
	t.Chdir(t.TempDir())
	s := New()
	defer s.Close()
	s.Start(func(string) (Commands, error) { return &counter{}, nil })
	if err := s.Open("in", "ann", "."); err != nil {
		t.Fatal(err)
	}
	for message, want := range map[string]string{
		`{"user":"` + strings.Repeat("x", lease.MaxMessage) + `"}`:   `{"end":{"code":125,"text":"the request is malformed"}}`,
		`{"stage":"fetch","key":"00112233445566778899aabbccddeeff"}`: "",
	} {
		conn, err := net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: lease.SocketFile})
		if err != nil {
			t.Fatal(err)
		}
		ours, theirs, _ := os.Pipe()
		conn.WriteMsgUnix([]byte(message), unix.UnixRights(int(theirs.Fd())), nil)
		theirs.Close()
		ours.SetDeadline(waittest.Deadline(t))
		if got, err := io.ReadAll(io.MultiReader(conn, ours)); string(got) != want || err != nil {
			t.Errorf("got %s, %v; want %s and the end of the pipe", got, err, want)
		}
		conn.Close()
		ours.Close()
	}
}
