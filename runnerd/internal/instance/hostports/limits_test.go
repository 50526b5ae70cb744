package hostports

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
)

// beside starts another instance in the same Hub. Its ID is its agent's name.
func (b *bed) beside(agent, family string, ports ...uint32) *bed {
	other := &bed{Hub: b.Hub, t: b.t, shim: shim{}, faults: make(chan string, 1000)}
	b.Begin(Run{ID: agent, Agent: agent, Family: family, Supervisor: other.shim, Ports: ports,
		Fail: func(cause, _ string, _ time.Time) { other.faults <- cause }, BrokeIdle: func(time.Time) {}})
	return other
}

func TestI10AFamilyCannotTakeAllConnections(t *testing.T) {
	b := newBed(t)
	b.connections = decodelimit.NewSharedBudget(32)
	var tunnels []*Tunnel
	for _, c := range []struct {
		agent, family string
		charged       int
	}{{"ann", "ann", 28}, {"child", "ann", 0}, {"bob", "bob", 2}} {
		x, client := b.beside(c.agent, c.family), Client{c.agent, "a"}
		b.Claim(c.agent, client, []uint32{80}, false)
		through := b.tunnel(client)
		for range ownSockets + c.charged {
			x.dial(80)
		}
		waittest.Until(t, "all are in the tunnel", func() bool { return through.Len() == ownSockets+c.charged })
		conn, err := net.Dial("tcp", x.listener(80).Addr().String())
		if err == nil {
			conn.SetDeadline(waittest.Deadline(t))
			_, err = io.ReadAll(conn)
			conn.Close()
		}
		if !errors.Is(err, syscall.ECONNRESET) || len(x.faults) != 1 {
			t.Fatalf("the next connection of %s: %v and %d faults", c.agent, err, len(x.faults))
		}
		tunnels = append(tunnels, through)
	}
	for _, through := range tunnels {
		through.Leave()
	}
	waittest.Until(t, "all are released", func() bool { return b.connections.Held() == 0 })
}

func TestI10AFamilyCannotTakeAllListeners(t *testing.T) {
	b := newBed(t)
	b.listeners = decodelimit.NewSharedBudget(8)
	ports := []uint32{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}
	claim := func(id, agent string, n int) error {
		_, err := b.Claim(id, Client{agent, "a"}, ports[:n], false)
		return err
	}
	if err := claim("in", "ann", ownSockets+8); problem.Of(err).GetReason() != problem.LimitExceeded || len(b.shim) > 0 {
		t.Errorf("too many: %v, and %d are open", err, len(b.shim))
	}
	if err := claim("in", "ann", ownSockets+7); err != nil {
		t.Error(err)
	}
	if child := b.beside("child", "ann", ports...); len(child.shim) != ownSockets || len(child.faults) != 1 || <-child.faults != ending.NoCapacity {
		t.Errorf("the family's next instance has %d ports, or is not marked", len(child.shim))
	}
	b.beside("bob", "bob")
	if err := claim("bob", "bob", ownSockets+1); err != nil {
		t.Error(err)
	}
	if err := errors.Join(claim("in", "ann", 0), claim("bob", "bob", 0)); err != nil || b.listeners.Held() > 0 {
		t.Errorf("%d are held after the ports were closed: %v", b.listeners.Held(), err)
	}
}
