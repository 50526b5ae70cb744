package egress

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/time/rate"

	"skerry.internal/internal/linux/sandboxnet"
)

const (
	// queryRate and maxQueries limit one sandbox's queries per second, and in flight.
	queryRate  = 5000
	maxQueries = 64
	// maxRecords keeps a response within 512 bytes, so that no client needs TCP.
	maxRecords = 14
	// recordTTL is short, because members and filters change.
	recordTTL = 5
)

// serveDNS answers all queries itself. It passes none on, so their other content never leaves the host.
func (r *router) serveDNS() {
	pace, slots := rate.NewLimiter(queryRate, queryRate), make(chan struct{}, maxQueries)
	for pace.Wait(r.ctx) == nil {
		query := make([]byte, 512)
		n, from, err := r.dns.ReadFrom(query)
		if err != nil {
			continue
		}
		slots <- struct{}{}
		r.s.handlers.Go(func() {
			defer func() { <-slots }()
			r.reply(query[:n], from)
		})
	}
}

func (r *router) reply(query []byte, client net.Addr) {
	defer r.s.recoverPanic()
	if response := r.respond(query); response != nil {
		_, _ = r.dns.WriteTo(response, client) // the client asks again
	}
}

// respond returns nil for a message that is no query.
func (r *router) respond(query []byte) []byte {
	var parser dnsmessage.Parser
	header, err := parser.Start(query)
	if err != nil || header.Response {
		return nil
	}
	m := dnsmessage.Message{Header: dnsmessage.Header{ID: header.ID, OpCode: header.OpCode, Response: true,
		RecursionDesired: header.RecursionDesired, RecursionAvailable: true, RCode: dnsmessage.RCodeFormatError}}
	q, err := parser.Question()
	if err == nil && header.OpCode == 0 && q.Class == dnsmessage.ClassINET {
		var records []dnsmessage.ResourceBody
		records, m.RCode = r.records(q, header.RecursionDesired)
		m.Questions = []dnsmessage.Question{q}
		for _, body := range records[:min(len(records), maxRecords)] {
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: recordTTL}, Body: body})
		}
	}
	response, _ := m.Pack() // nil for a name that cannot be written
	return response
}

func (r *router) records(q dnsmessage.Question, recurse bool) (records []dnsmessage.ResourceBody, _ dnsmessage.RCode) {
	name := strings.ToLower(strings.TrimSuffix(q.Name.String(), "."))
	if q.Type == dnsmessage.TypePTR {
		found, err := dnsmessage.NewName(r.reverse(name) + ".")
		if err != nil || found.Length == 1 {
			return nil, dnsmessage.RCodeNameError
		}
		return append(records, &dnsmessage.PTRResource{PTR: found}), dnsmessage.RCodeSuccess
	}
	addresses, code := r.addresses(name, q.Type, recurse)
	if q.Type == dnsmessage.TypeA {
		for _, address := range addresses {
			records = append(records, &dnsmessage.AResource{A: address.As4()})
		}
	}
	return records, code
}

// addresses serves only the group's names without recurse, which is how init asks.
func (r *router) addresses(name string, kind dnsmessage.Type, recurse bool) ([]netip.Addr, dnsmessage.RCode) {
	addresses, local := r.local(name)
	switch {
	case len(addresses) > 0:
		return addresses, dnsmessage.RCodeSuccess
	case local:
		return nil, dnsmessage.RCodeNameError
	case !recurse && r.mayBeMember(name):
		return nil, dnsmessage.RCodeNameError
	case !recurse:
		return nil, dnsmessage.RCodeRefused
	}
	x := r.s.newExchange()
	x.method, x.target = methodDNS, name
	refused := r.admitName(x, name)
	if refused == nil {
		return []netip.Addr{r.s.names.address(name)}, dnsmessage.RCodeSuccess
	}
	if kind != dnsmessage.TypeAAAA { // which accompanies most queries for A
		x.ended(refused)
		x.audit()
	}
	if refused.decision == denied || refused.reason == reasonResolve {
		return nil, dnsmessage.RCodeNameError
	}
	return nil, dnsmessage.RCodeServerFailure
}

// mayBeMember reports whether a name is more likely that of a member that has yet to start than a server's.
func (r *router) mayBeMember(name string) bool {
	return !strings.Contains(name, ".") && !r.s.policy.Load().listsName(name)
}

func (r *router) local(name string) (addresses []netip.Addr, known bool) {
	if name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}, true
	}
	for _, peer := range r.peers() {
		if !slices.Contains(peer.Names, name) {
			continue
		}
		known = true
		if peer.Live {
			addresses = append(addresses, sandboxnet.Address(peer.Number))
		}
	}
	return addresses, known
}

// reverse returns the name of the address in a PTR query, or "".
func (r *router) reverse(query string) string {
	labels := strings.Split(strings.TrimSuffix(query, ".in-addr.arpa"), ".")
	slices.Reverse(labels)
	address, _ := netip.ParseAddr(strings.Join(labels, ".")) // the zero value has no name
	for _, peer := range r.peers() {
		if sandboxnet.Address(peer.Number) == address && len(peer.Names) > 0 {
			return peer.Names[0]
		}
	}
	return r.s.names.name(address)
}

// admitName decides whether a name gets an address. Each connection to that is checked in full.
func (r *router) admitName(x *exchange, name string) *refusal {
	if host, _, err := parseHost(name); err != nil || host != name {
		return deny(reasonNotAllowed, "this is not a host name")
	}
	t := x.policy.withAllowedPort(name)
	if refused := x.check(t); refused != nil {
		return refused
	}
	whole := cmp.Or(x.policy.Narrows, x.policy)
	if whole.listsName(name) || x.viaUpstream(t) && whole.allows(t) || r.s.names.has(name) {
		return nil
	}
	return r.checkExists(name) // a wildcard also covers names that do not exist
}

func (r *router) checkExists(name string) *refusal {
	ctx, cancel := context.WithTimeout(r.s.ctx, resolveTimeout)
	defer cancel()
	err := r.s.pace.Wait(ctx)
	if err == nil {
		_, err = r.s.g.cfg.Resolver.LookupNetIP(ctx, "ip", name+".")
	}
	if err == nil {
		return nil
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		return fail(http.StatusBadGateway, reasonResolve, "the name does not resolve on the runner")
	}
	return fail(http.StatusGatewayTimeout, reasonTimeout, "the runner's resolver did not respond")
}

// withAllowedPort returns an allowed target with the name, if there is one.
func (p *Policy) withAllowedPort(name string) target {
	for _, r := range p.Allow {
		t := target{host: name, port: cmp.Or(r.port, portHTTPS)}
		if r.host == anyHost || r.allows(t) {
			return t
		}
	}
	return target{host: name, port: portHTTPS}
}

func (p *Policy) listsName(name string) bool {
	return slices.ContainsFunc(cmp.Or(p.Narrows, p).Allow, func(r Rule) bool { return r.host == name && !r.suffix })
}
