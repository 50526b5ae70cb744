package outage

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sandboxnet"
)

const (
	// maxQueries limits those that are kept for one name, and those that one step reads.
	maxQueries = 64
	// retryTime is how long a resolver may take to repeat its query from a new socket.
	retryTime = 50 * time.Millisecond
	// lookupPatience ends a lookup whose socket stays open. No resolver waits that long before it asks again.
	lookupPatience = 30 * time.Second
	addressSize    = 6
)

// resolver answers the queries that need no daemon, and holds the others.
type resolver struct {
	Sandbox
	socket  int
	hosts   hosts
	waiting map[string]*lookup
}

// lookup has the queries for one name.
type lookup struct {
	began, asked time.Time
	queries      []query
}

type query struct {
	client *unix.SockaddrInet4
	data   []byte
}

func (r *resolver) step() {
	r.read()
	if len(r.givenUp()) == 0 {
		return
	}
	time.Sleep(retryTime)
	r.read()
	for _, name := range r.givenUp() {
		r.fail(name)
	}
}

func (r *resolver) read() {
	var peers []sandboxnet.Peer
	var complete bool
	for i := range maxQueries {
		buf := make([]byte, 512)
		n, from, err := unix.Recvfrom(r.socket, buf, unix.MSG_DONTWAIT)
		if err != nil {
			return
		}
		if i == 0 {
			peers, complete = r.Members()
		}
		q, ok := parseQuestion(buf[:n])
		client, _ := from.(*unix.SockaddrInet4)
		if !ok || client == nil {
			continue
		}
		if response := answer(q, peers, complete, r.hosts); response != nil {
			_ = unix.Sendto(r.socket, response, unix.MSG_DONTWAIT, client) // the client asks again
		} else {
			r.hold(q.name, query{client, buf[:n]})
		}
	}
}

// answer returns the gateway's response, or nil if only the gateway knows that.
func answer(q question, peers []sandboxnet.Peer, complete bool, allowed hosts) []byte {
	if q.kind == typePTR {
		return answerReverse(q, peers)
	}
	var addresses []netip.Addr
	member := false
	for _, peer := range peers {
		named := slices.Contains(peer.Names, q.name)
		member = member || named
		if named && peer.Live {
			addresses = append(addresses, sandboxnet.Address(peer.Number))
		}
	}
	switch {
	case q.name == "localhost" || strings.HasSuffix(q.name, ".localhost"):
		return q.respondWith(netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	case len(addresses) > 0:
		return q.respondWith(addresses...)
	case !complete:
		return nil
	case member:
		return q.respond(codeNameError)
	case !q.recurse && (strings.Contains(q.name, ".") || allowed.include(q.name)): // init then asks the proxy
		return q.respond(codeRefused)
	case allowed.include(q.name):
		return nil
	}
	return q.respond(codeNameError)
}

func answerReverse(q question, peers []sandboxnet.Peer) []byte {
	address := q.reversed()
	if sandboxnet.Mapped.Contains(address) {
		return nil
	}
	for _, peer := range peers {
		if sandboxnet.Address(peer.Number) == address && len(peer.Names) > 0 {
			return q.respond(codeSuccess, encodeName(peer.Names[0]))
		}
	}
	return q.respond(codeNameError)
}

func (r *resolver) hold(name string, q query) {
	l := r.waiting[name]
	if l == nil && len(r.waiting) == maxWaiting {
		r.Log.add(time.Now(), describeLookup(name))
		return
	}
	if l == nil {
		l = &lookup{began: time.Now()}
		r.waiting[name] = l
	}
	l.asked, l.queries = time.Now(), append(l.queries[len(l.queries)/maxQueries:], q)
}

// givenUp returns the names for which no client waits any more.
func (r *resolver) givenUp() (names []string) {
	if len(r.waiting) == 0 {
		return nil
	}
	open := openPorts(r.Init)
	for name, l := range r.waiting {
		if time.Since(l.asked) > lookupPatience || !slices.ContainsFunc(l.queries, func(q query) bool { return open[fmt.Sprintf("%04X", q.client.Port)] }) {
			names = append(names, name)
		}
	}
	return names
}

// openPorts returns the local ports of the UDP sockets in a process's network namespace, as the kernel prints them.
func openPorts(pid int) map[string]bool {
	ports := map[string]bool{}
	for _, table := range []string{"udp", "udp6"} {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", pid, table)) // a sandbox that has ended has none
		for line := range strings.Lines(string(text)) {
			if fields := strings.Fields(line); len(fields) > 1 {
				_, port, _ := strings.Cut(fields[1], ":")
				ports[port] = true
			}
		}
	}
	return ports
}

func (r *resolver) fail(name string) {
	r.Log.add(r.waiting[name].began, describeLookup(name))
	delete(r.waiting, name)
}

func describeLookup(name string) string {
	if !isPlain(name) {
		return "a lookup"
	}
	return "a lookup of " + name
}

func (r *resolver) handOver(daemon *os.File) {
	for name, l := range r.waiting {
		for _, q := range l.queries {
			data := slices.Concat(q.client.Addr[:], binary.BigEndian.AppendUint16(nil, uint16(q.client.Port)), q.data)
			if send(daemon, message{kind: Lookup, data: data, file: -1}) != nil {
				r.fail(name)
				break
			}
		}
	}
	r.Log.save()
}

func (r *resolver) abandon() {
	for name := range r.waiting {
		r.fail(name)
	}
}
