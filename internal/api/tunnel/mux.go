package tunnel

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// MaxPorts limits the host ports of an instance.
	MaxPorts = 64
	// MaxConnections limits its connections to them.
	MaxConnections = 256
	// Window is how many bytes a side may send without credit.
	Window = 128 << 10
	// Heartbeat is the longest time between two messages. A tunnel ends after four are missed.
	Heartbeat = 15 * time.Second

	queuedFrames = 256
	batchBytes   = 256 << 10
	// queuedBytes limits the data that waits for a peer that does not read. It outlasts its connections.
	queuedBytes = 2 * batchBytes
	// pace is the shortest time between two messages that have only the events of streams.
	pace = 4 * time.Millisecond
)

// The values of TunnelFrame.notice.
const (
	ClosedPort = "closed_port"
	TooMany    = "too_many"
	Gone       = "gone"
)

// ErrSilent ends a tunnel whose peer sends nothing.
var ErrSilent = errors.New("the tunnel's other side has been silent for a minute")

// Frame is one event.
type Frame = skerryv1.TunnelFrame

// Mux is one side of a tunnel. One goroutine calls Next, and one Receive.
type Mux struct {
	ctx context.Context //nolint:containedctx // its lifetime
	end context.CancelCauseFunc
	out chan *Frame
	// space counts the data in out.
	space         *semaphore.Weighted
	silence, beat *time.Timer
	// flush ends the wait for the time at which the next message is due.
	flush chan struct{}
	due   time.Time

	mu    sync.Mutex
	conns map[uint64]*Conn
	last  uint64
}

// New returns a side that ends with ctx.
func New(ctx context.Context) *Mux {
	m := &Mux{out: make(chan *Frame, queuedFrames), flush: make(chan struct{}, 1), conns: map[uint64]*Conn{}, beat: time.NewTimer(Heartbeat)}
	m.space = semaphore.NewWeighted(queuedBytes)
	m.ctx, m.end = context.WithCancelCause(ctx)
	m.silence = time.AfterFunc(4*Heartbeat, func() { m.end(ErrSilent) })
	return m
}

// Context ends with the tunnel, and has its cause.
func (m *Mux) Context() context.Context { return m.ctx }

// Close ends the tunnel and its connections. The first cause stands.
func (m *Mux) Close(cause error) {
	m.end(cause)
	m.silence.Stop()
}

// Send waits for space in the queue. It drops the frame if the tunnel ends.
func (m *Mux) Send(f *Frame) { m.enqueue(f, false) }

func (m *Mux) enqueue(f *Frame, paced bool) {
	// Once a frame may have been dropped, none must follow it: an end of file would say that the data is whole.
	if m.ctx.Err() != nil {
		return
	}
	if len(f.Data) > 0 && m.space.Acquire(m.ctx, int64(len(f.Data))) != nil {
		return
	}
	select {
	case m.out <- f:
	case <-m.ctx.Done():
	}
	if !paced || len(m.out) >= queuedFrames/2 {
		m.hurry()
	}
}

func (m *Mux) hurry() {
	select {
	case m.flush <- struct{}{}:
	default:
	}
}

func (m *Mux) awaitDue() {
	if wait := time.Until(m.due); wait > 0 || len(m.flush) > 0 {
		m.beat.Reset(wait)
		select {
		case <-m.flush:
		case <-m.beat.C:
		}
	}
	m.due = time.Now().Add(pace)
}

// Next waits for the frames of the next message. There are none for a heartbeat.
func (m *Mux) Next() (batch []*Frame, _ error) {
	m.beat.Reset(Heartbeat)
	select {
	case <-m.ctx.Done():
		return nil, context.Cause(m.ctx)
	case <-m.beat.C:
		return nil, nil
	case f := <-m.out:
		m.space.Release(int64(len(f.Data)))
		batch = append(batch, f)
	}
	m.awaitDue()
	for size := 0; len(m.out) > 0; {
		if size >= batchBytes || len(batch) >= 4*queuedFrames {
			m.hurry()
			break
		}
		f := <-m.out
		m.space.Release(int64(len(f.Data)))
		batch = append(batch, f)
		size += len(f.Data)
	}
	return batch, nil
}

// Receive takes the frames of a message, and does not block. It passes those that name an instance to announced, which may be nil.
func (m *Mux) Receive(batch []*Frame, announced func(*Frame)) error {
	m.silence.Reset(4 * Heartbeat)
	for _, f := range batch {
		if f.InstanceId != "" && announced != nil {
			announced(f)
		}
		m.mu.Lock()
		c := m.conns[f.Connection]
		m.mu.Unlock()
		if c != nil && !c.receive(f) {
			return problem.Invalid("frames", "send data only within your credit and before your end, and give credit only for data that you have received",
				"connection %d has broken the rules of flow control", f.Connection)
		}
	}
	return nil
}

// Open announces a new connection. The caller calls its Run or Abort.
func (m *Mux) Open(instance string, port uint16) *Conn {
	m.mu.Lock()
	m.last++
	id := m.last
	m.mu.Unlock()
	c := m.Accept(id)
	m.Send(&Frame{Connection: id, InstanceId: instance, Port: uint32(port)})
	return c
}

// Accept is the other side of Open.
func (m *Mux) Accept(id uint64) *Conn {
	c := newConn(m, id)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conns[id] = c
	return c
}

// Len returns the number of connections.
func (m *Mux) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.conns)
}

func (m *Mux) forget(id uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.conns, id)
}
