package outage

import (
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sandboxnet"
)

// Sandbox is what a Watch knows besides the daemon's messages. Its router may be nil.
type Sandbox struct {
	Log    *Log
	Router *sandboxnet.Router
	// HostPorts are listeners for the ports of an instance's client.
	HostPorts []int
	// Init is the host's pid of a process in the sandbox's network namespace.
	Init int
	// Members returns the group. complete is false if the names of a running member are unknown.
	Members func() (peers []sandboxnet.Peer, complete bool)
}

// Watch is the supervisor's side of one of the daemon's services. The zero value is ready, and it is safe for concurrent use.
type Watch struct {
	mu      sync.Mutex
	sandbox Sandbox
	// daemon is nil unless one attends, and standIn is nil unless one has left.
	daemon  *os.File
	standIn *standIn
	// heard is closed when the latest daemon has left, and its open connections are recorded.
	heard chan struct{}
}

// brief is what a daemon has said.
type brief struct {
	// listener is of the kind Proxy or Lease. It is -1 until the daemon has sent it.
	listener listener
	hosts    hosts
	// use is the state of the sandbox's connections since useSince.
	use      Use
	useSince time.Time
}

// Attend takes over a daemon's connection, and passes it the requests that wait.
func (w *Watch) Attend(conn int, s Sandbox) {
	_ = unix.SetNonblock(conn, true) // the descriptor is valid
	daemon := os.NewFile(uintptr(conn), "daemon")
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sandbox, w.daemon, w.heard = s, daemon, make(chan struct{})
	_ = daemon.SetWriteDeadline(time.Now().Add(proxyPatience))
	if w.standIn != nil {
		w.standIn.handOver(daemon)
		w.standIn = nil
	}
	_ = send(daemon, message{kind: msgDone, file: -1}) // follow notices a daemon that has left
	go w.follow(daemon, w.heard)
}

// follow begins to stand in when the daemon has left.
func (w *Watch) follow(daemon *os.File, heard chan<- struct{}) {
	defer daemon.Close()
	b := brief{listener: listener{fd: -1}, hosts: hosts{"*"}}
	for buf := make([]byte, maxMessage); ; {
		m, err := receive(daemon, buf)
		if err != nil {
			break
		}
		b.note(m)
	}
	s := w.begin(daemon, b)
	close(heard)
	for s != nil && w.step(s) {
		s.wait()
	}
}

func (b *brief) note(m message) {
	switch {
	case m.file >= 0:
		b.listener.close()
		b.listener = listener{m.kind, m.file}
	case m.kind == msgHosts:
		b.hosts = strings.Fields(string(m.data))
	default:
		b.use = Use(m.kind)
		b.useSince = time.Now()
	}
}

// begin returns nil if the sandbox has ended, or has another daemon by now.
func (w *Watch) begin(left *os.File, b brief) *standIn {
	w.mu.Lock()
	defer w.mu.Unlock()
	if open := b.use == Busy || b.use == Idle; open && w.daemon != nil {
		since := b.useSince.Add(-promptly) // the message may have waited
		w.sandbox.Log.append(Failure{From: since, What: "an open connection", Idle: b.use == Idle})
		w.sandbox.Log.save()
	}
	if w.daemon != left {
		b.listener.close()
		return nil
	}
	w.daemon, w.standIn = nil, newStandIn(w.sandbox, b)
	return w.standIn
}

func (w *Watch) step(s *standIn) (continues bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.standIn != s {
		return false
	}
	s.step()
	s.plan()
	return true
}

// Change follows a change of the sandbox's network, for which a daemon has asked.
func (w *Watch) Change(s Sandbox) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.abandon()
	w.sandbox = s
}

// Abandon fails the requests that wait, and stops standing in.
func (w *Watch) Abandon() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.abandon()
}

func (w *Watch) abandon() {
	if w.standIn != nil {
		w.standIn.abandon()
		w.standIn = nil
	}
}

// Close is Abandon for a sandbox that has ended. It first records the connections of a daemon that is leaving.
func (w *Watch) Close() {
	w.mu.Lock()
	daemon, heard := w.daemon, w.heard
	w.mu.Unlock()
	if daemon != nil && endIfLeft(daemon) {
		<-heard
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.daemon = nil
	w.abandon()
}
