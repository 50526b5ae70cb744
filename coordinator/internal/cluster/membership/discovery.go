package membership

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	pki "skerry.internal/proto/identity"
)

const (
	// DiscoveryPath is where coordinators exchange their addresses. It works without
	// a leader, and before any state is applied.
	DiscoveryPath = "/skerry/v1/addresses"

	exchangeTimeout = 2 * time.Second
	maxExchange     = 64 << 10
	// lostAfter is how long a member finds no other before it logs the remedy.
	lostAfter = 5 * time.Second
)

// addresses is both the request and the response. The sender's name is in its certificate.
type addresses struct {
	Raft string `json:"raft"`
	API  string `json:"api"`
	// Others are endpoints to try. Only a member's own word changes where it is dialed.
	Others []string `json:"others"`
}

// Discovery lets members find each other when a majority has addresses that the
// log does not have.
type Discovery struct {
	Members *Members
	Dial    consensus.DialFunc
}

// ServeHTTP handles DiscoveryPath.
func (d Discovery) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if _, err := d.receive(r.TLS, r.Body); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	_, _ = w.Write(d.own())
}

func (d Discovery) own() []byte {
	m := d.Members
	text, _ := json.Marshal(addresses{string(m.Node.Address), m.Advertise, m.OtherEndpoints()}) // strings always encode
	return text
}

// receive notes the addresses of the coordinator at the other end of conn, and
// returns the other endpoints that it knows.
func (d Discovery) receive(conn *tls.ConnectionState, body io.Reader) (others []string, err error) {
	peer, ok := pki.PeerOf(conn)
	if !ok {
		return nil, errors.New("a coordinator's certificate is required")
	}
	if err := d.Members.Node.AdmitPeer(peer); err != nil {
		return nil, err
	}
	var got addresses
	if err := json.NewDecoder(io.LimitReader(body, maxExchange)).Decode(&got); err != nil {
		return nil, fmt.Errorf("read addresses: %w", err)
	}
	if got.Raft == "" || got.API == "" || len(got.Others) > state.MaxMembers {
		return nil, errors.New("the addresses are incomplete or too many")
	}
	d.Members.Node.NoteAddresses(peer.Name, got.Raft, got.API)
	if peer.Name != d.Members.Name && len(d.Members.Node.Servers()) == 0 {
		d.Members.met.Store(got.API)
	}
	return got.Others, nil
}

// Run exchanges addresses with all known endpoints whenever this member has no
// leader, or is not recorded at its addresses. It ends with ctx.
func (d Discovery) Run(ctx context.Context) {
	m := d.Members
	transport := &http.Transport{DialContext: d.Dial, TLSClientConfig: consensus.PeerClientTLS(m.Identity),
		TLSHandshakeTimeout: exchangeTimeout, DisableKeepAlives: true}
	defer transport.CloseIdleConnections()
	var hearsay []string
	for contact := time.Now(); pause.For(ctx, announcePoll); {
		if d.settled() {
			hearsay, contact = nil, time.Now()
			m.met.Store("")
			continue
		}
		endpoints := slices.Compact(slices.Sorted(slices.Values(append(hearsay, m.OtherEndpoints()...))))
		var reached bool
		var failures []error
		if hearsay, reached, failures = d.round(ctx, transport, endpoints); reached {
			contact = time.Now()
		} else if time.Since(contact) > lostAfter && ctx.Err() == nil {
			m.Logger.WarnContext(ctx, "no other coordinator responds; "+d.remedy(), "tried", endpoints, "error", errors.Join(failures...))
			contact = time.Now().Add(time.Minute)
		}
	}
}

// remedy mentions cluster.join only on a member that has moved. The others need no change, because it calls them.
func (d Discovery) remedy() string {
	node := d.Members.Node
	if server, _ := node.Server(node.ID); server.Address != node.Address {
		return "if their addresses changed, list the new ones in cluster.join and restart"
	}
	return fmt.Sprintf("this cluster has %d members, of which a majority must run", len(node.Servers()))
}

func (d Discovery) settled() bool {
	m := d.Members
	server, _ := m.Node.Server(m.Node.ID)
	return m.Leadership.LeaderEndpoint() != "" && server.Address == m.Node.Address && m.Node.Read().Member(m.Name).GetEndpoint() == m.Advertise
}

func (d Discovery) round(ctx context.Context, via http.RoundTripper, endpoints []string) (hearsay []string, reached bool, failures []error) {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	var mu sync.Mutex
	var exchanges sync.WaitGroup
	for _, endpoint := range endpoints {
		if endpoint == d.Members.Advertise {
			continue
		}
		exchanges.Go(func() {
			others, err := d.exchange(ctx, via, endpoint)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failures = append(failures, fmt.Errorf("%s: %w", endpoint, err))
				return
			}
			hearsay, reached = append(hearsay, others...), true
		})
	}
	exchanges.Wait()
	return hearsay, reached, failures
}

func (d Discovery) exchange(ctx context.Context, via http.RoundTripper, endpoint string) (others []string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint+DiscoveryPath, bytes.NewReader(d.own()))
	if err != nil {
		return nil, err
	}
	res, err := via.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK {
		return nil, errors.New(res.Status)
	}
	return d.receive(res.TLS, res.Body)
}
