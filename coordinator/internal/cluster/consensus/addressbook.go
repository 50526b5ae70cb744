package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// noteLife is how long a note lasts. A member repeats its addresses more often
// until the log has them, so an outdated note never hides a later change for long.
const noteLife = 10 * time.Second

// addressBook has the addresses that members reported directly. They take
// precedence over the log's, which cannot change without a quorum.
type addressBook struct {
	mu    sync.Mutex
	notes map[string]addressNote // by member
}

type addressNote struct {
	// address replaces configured, the member's address in Raft's configuration.
	configured, address raft.ServerAddress
	endpoint            string
	expires             time.Time
}

// NoteAddresses makes this node reach a member at the addresses that the member
// itself reported. It ignores a name that is not in Raft's configuration.
func (n *Node) NoteAddresses(name, address, endpoint string) {
	server, found := n.Server(raft.ServerID(name))
	if !found || server.ID == n.ID {
		return
	}
	n.addresses.mu.Lock()
	defer n.addresses.mu.Unlock()
	if n.addresses.notes == nil {
		n.addresses.notes = make(map[string]addressNote)
	}
	n.addresses.notes[name] = addressNote{server.Address, raft.ServerAddress(address), endpoint, time.Now().Add(noteLife)}
}

// NotedEndpoints returns the API endpoints that members reported recently, by name.
func (n *Node) NotedEndpoints() map[string]string {
	out := make(map[string]string)
	n.addresses.each(func(name string, note addressNote) { out[name] = note.endpoint })
	return out
}

// resolve returns where to dial an address of Raft's configuration.
func (b *addressBook) resolve(configured raft.ServerAddress) raft.ServerAddress {
	address := configured
	b.each(func(_ string, note addressNote) {
		if note.configured == configured {
			address = note.address
		}
	})
	return address
}

func (b *addressBook) each(visit func(name string, note addressNote)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, note := range b.notes {
		if time.Now().Before(note.expires) {
			visit(name, note)
		}
	}
}
