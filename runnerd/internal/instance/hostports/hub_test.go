package hostports

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/tunnel"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/outage"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/internal/testkit/waittest"
)

// shim has a listener on the test's loopback interface for each address.
type shim map[netip.AddrPort]*net.TCPListener

func (s shim) Listen(_ context.Context, at netip.AddrPort) (_ *os.File, err error) {
	if s[at], err = net.ListenTCP("tcp", &net.TCPAddr{IP: loopback.AsSlice()}); err != nil {
		return nil, err
	}
	return s[at].File()
}

func (s shim) Close(_ context.Context, at netip.AddrPort) error {
	defer delete(s, at)
	return s[at].Close()
}

func (shim) List(context.Context) ([]netip.AddrPort, error)                     { return nil, nil }
func (shim) Knocks(context.Context) (*os.File, error)                           { return nil, nil }
func (shim) AddName(context.Context) error                                      { return nil }
func (shim) Attend(context.Context) (*outage.Presence, []outage.Request, error) { return nil, nil, nil }

// bed has one instance of the agent ann.
type bed struct {
	*Hub
	t          *testing.T
	shim       shim
	faults     chan string
	idleBreaks atomic.Int32
}

func newBed(t *testing.T, ports ...uint32) *bed {
	b := &bed{Hub: New(t.Context(), slog.New(slog.DiscardHandler)), t: t, faults: make(chan string, 1000)}
	b.restart(ports...)
	return b
}

func (b *bed) restart(ports ...uint32) {
	b.End("in")
	b.shim = shim{}
	b.Begin(Run{ID: "in", Agent: "ann", Supervisor: b.shim, Ports: ports, Fail: func(cause, _ string, _ time.Time) { b.faults <- cause },
		BrokeIdle: func(time.Time) { b.idleBreaks.Add(1) }})
}

func (b *bed) tunnel(c Client) *Tunnel {
	opened, err := b.Open(c)
	if err != nil {
		b.t.Fatal(err)
	}
	if _, err := b.Join("mallory", opened.ID); err == nil {
		b.t.Fatal("another agent has joined the tunnel")
	}
	if _, err := b.Join(c.Agent, opened.ID); err != nil {
		b.t.Fatal(err)
	}
	return opened
}

func (b *bed) listener(port uint32) *net.TCPListener {
	return b.shim[netip.AddrPortFrom(sandboxnet.HostAddress, uint16(port))]
}

func (b *bed) dial(port uint32) net.Conn {
	conn, err := net.Dial("tcp", b.listener(port).Addr().String())
	if err != nil {
		b.t.Fatal(err)
	}
	conn.SetDeadline(waittest.Deadline(b.t))
	b.t.Cleanup(func() { conn.Close() })
	return conn
}

func (b *bed) await(t *Tunnel, match func(*tunnel.Frame) bool) {
	b.t.Helper()
	waittest.Until(b.t, "a frame", func() bool {
		frames, _ := t.Next()
		return slices.ContainsFunc(frames, match)
	})
}

func TestClaimsFollowTheModel(t *testing.T) {
	for seed := range uint64(20) {
		random, b := rand.New(rand.NewPCG(seed, 0)), newBed(t)
		owners, tunnels := map[uint32]string{}, map[string]*Tunnel{}
		for step := range 60 {
			id := string(rune('a' + random.IntN(3)))
			owned := func(_ uint32, owner string) bool { return owner == id }
			switch action := random.IntN(9); {
			case action < 4:
				ports := []uint32{1 + random.Uint32N(4), 1 + random.Uint32N(4)}[:random.IntN(3)]
				taken := slices.ContainsFunc(ports, func(port uint32) bool { return owners[port] != id && tunnels[owners[port]] != nil })
				if _, err := b.Claim("in", Client{"ann", id}, ports, false); (err != nil) != taken {
					t.Fatalf("seed %d, step %d: %s claims %v of %v: %v", seed, step, id, ports, owners, err)
				}
				if taken {
					break
				}
				maps.DeleteFunc(owners, owned)
				for _, port := range ports {
					owners[port] = id
				}
			case action == 4:
				b.restart()
			case action == 5:
				b.tunnel(Client{"bob", id}).Leave()
				b.tunnel(Client{"bob", id})
			case action == 6, tunnels[id] == nil:
				tunnels[id] = b.tunnel(Client{"ann", id})
			case action == 7:
				tunnels[id].End(io.EOF)
				delete(tunnels, id)
			default:
				tunnels[id].Leave()
				delete(tunnels, id)
				maps.DeleteFunc(owners, owned)
			}
			for port := range uint32(5) {
				if to, _ := b.route(b.instance("in", "ann"), uint16(port)); to != tunnels[owners[port]] || (b.listener(port) != nil) != (owners[port] != "") {
					t.Fatalf("seed %d, step %d: port %d of %v is wrong", seed, step, port, owners)
				}
			}
		}
	}
}

func TestOnlyALostTunnelIsAFault(t *testing.T) {
	client := Client{"ann", "a"}
	for name, c := range map[string]struct {
		end    func(*bed, *Tunnel)
		faults int
	}{
		"lost":     {func(_ *bed, t *Tunnel) { t.End(io.EOF) }, 1},
		"replaced": {func(b *bed, _ *Tunnel) { b.tunnel(client) }, 1},
		"left":     {func(_ *bed, t *Tunnel) { t.Leave() }, 0},
		"closed":   {func(b *bed, _ *Tunnel) { b.Claim("in", client, nil, false) }, 0},
		"reset":    {func(_ *bed, t *Tunnel) { t.Receive([]*tunnel.Frame{{Connection: 1, Abort: true}}, nil) }, 0},
	} {
		b := newBed(t, 80)
		conn := b.dial(80) // it waits for the claim and the tunnel
		b.Claim("in", client, []uint32{80}, false)
		through := b.tunnel(client)
		b.await(through, func(f *tunnel.Frame) bool { return f.InstanceId == "in" && f.Port == 80 })
		if _, err := conn.Write([]byte("request")); err != nil {
			t.Fatal(err)
		}
		b.await(through, func(f *tunnel.Frame) bool { return len(f.Data) > 0 })
		c.end(b, through)
		if _, err := io.ReadAll(conn); !errors.Is(err, syscall.ECONNRESET) || len(b.faults) != c.faults {
			t.Errorf("%s: got %v and %d faults", name, err, len(b.faults))
		}
	}
}

func TestI12AnIdleConnectionThatBreaksIsNoFault(t *testing.T) {
	client := Client{"ann", "a"}
	b := newBed(t, 80)
	conn, r := b.dial(80), b.running("in")
	if _, err := b.Claim("in", client, []uint32{80}, false); err != nil {
		t.Fatal(err)
	}
	through := b.tunnel(client)
	waittest.Until(t, "the connection is idle", func() bool { return r.activities.Use() == outage.Idle })
	through.End(io.EOF)
	if _, err := io.ReadAll(conn); !errors.Is(err, syscall.ECONNRESET) || len(b.faults) != 0 || b.idleBreaks.Load() != 1 {
		t.Errorf("got %v, %d faults and %d idle breaks", err, len(b.faults), b.idleBreaks.Load())
	}
}

func TestAProgramThatGivesUpOnAClientIsMarked(t *testing.T) {
	b := newBed(t, 80)
	conn, r := b.dial(80), b.running("in")
	waittest.Until(t, "the connection has waited", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return slices.ContainsFunc(slices.Collect(maps.Keys(r.waiting)), func(w *waiter) bool { return time.Since(w.began) > promptly })
	})
	b.Settle("in")
	if len(b.faults) > 0 {
		t.Error("a connection that still waits is marked")
	}
	conn.Close()
	if cause := waittest.Receive(t, "the fault", b.faults); cause != ending.Unreachable {
		t.Errorf("the cause is %s", cause)
	}
}

func TestConnectionsHaveLimits(t *testing.T) {
	for capacity, allowed := range map[int64]int{runnerConnections: tunnel.MaxConnections, 0: ownSockets} {
		b, client := newBed(t), Client{"ann", "a"}
		b.connections = decodelimit.NewSharedBudget(capacity)
		b.Claim("in", client, []uint32{80}, false)
		through := b.tunnel(client)
		for range allowed {
			b.dial(80)
		}
		waittest.Until(t, "all are in the tunnel", func() bool { return through.Len() == allowed })
		conn, err := net.Dial("tcp", b.listener(80).Addr().String())
		if err == nil {
			_, err = io.ReadAll(conn)
			conn.Close()
		}
		if !errors.Is(err, syscall.ECONNRESET) || (len(b.faults) > 0) != (capacity == 0) {
			t.Errorf("with a capacity of %d: %v and %d faults", capacity, err, len(b.faults))
		}
		if capacity > 0 {
			b.await(through, func(f *tunnel.Frame) bool { return f.Notice == tunnel.TooMany })
		}
	}
}

// The instance's directory is removed or reused after End, and Run.Fail writes there.
func TestNoFaultIsRecordedAfterTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, recorded := New(t.Context(), slog.New(slog.DiscardHandler)), make(chan string, 2)
		hub.Begin(Run{ID: "in", Agent: "ann", Supervisor: shim{}, Fail: func(_, detail string, _ time.Time) {
			time.Sleep(time.Minute) // a slow disk, on the virtual clock
			recorded <- detail
		}})
		r := hub.running("in")
		go r.cutOff(time.Now(), "before")
		synctest.Wait()
		hub.End("in")
		atEnd := len(recorded)
		r.cutOff(time.Now(), "after")
		if first := <-recorded; first != "before" || atEnd != 1 || len(recorded) > 0 {
			t.Errorf("End returned after %d records, of %q and %d more", atEnd, first, len(recorded))
		}
	})
}
