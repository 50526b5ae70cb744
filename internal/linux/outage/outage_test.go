package outage

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/lease"
	"skerry.internal/internal/linux/sandboxnet"
)

func queryFor(t testing.TB, name string, kind dnsmessage.Type, recurse bool) []byte {
	m := dnsmessage.Message{Header: dnsmessage.Header{ID: 7, RecursionDesired: recurse},
		Questions: []dnsmessage.Question{{Name: dnsmessage.MustNewName(name + "."), Type: kind, Class: dnsmessage.ClassINET}}}
	data, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return data
}

var peers = []sandboxnet.Peer{{Names: []string{"one", "db"}, Number: 2, Live: true}, {Names: []string{"two", "db"}, Number: 3, Live: true}, {Names: []string{"off"}, Number: 4}}

// decode returns the code and the records, or nil for no response.
func decode(t *testing.T, response []byte) (all []string) {
	if response == nil {
		return nil
	}
	var m dnsmessage.Message
	if err := m.Unpack(response); err != nil || !m.Response || m.ID != 7 {
		t.Fatal(m, err)
	}
	all = append(all, m.RCode.String()[len("RCode"):])
	for _, record := range m.Answers {
		switch body := record.Body.(type) {
		case *dnsmessage.AResource:
			all = append(all, netip.AddrFrom4(body.A).String())
		case *dnsmessage.PTRResource:
			all = append(all, body.PTR.String())
		}
	}
	return all
}

func TestOnlyAllowedOutsideNamesWait(t *testing.T) {
	const a, ptr = dnsmessage.TypeA, dnsmessage.TypePTR
	for _, c := range []struct {
		name                string
		kind                dnsmessage.Type
		fromInit, oldMember bool
		want                []string
	}{
		{name: "DB", kind: a, want: []string{"Success", "172.27.83.2", "172.27.83.3"}},
		{name: "db", kind: dnsmessage.TypeAAAA, want: []string{"Success"}},
		{name: "off", kind: a, want: []string{"NameError"}},
		{name: "a.localhost", kind: a, want: []string{"Success", "127.0.0.1"}},
		{name: "3.83.27.172.in-addr.arpa", kind: ptr, want: []string{"Success", "two."}},
		{name: "1.0.19.198.in-addr.arpa", kind: ptr},
		{name: "site.example", kind: a},
		{name: "a.files.example", kind: a},
		{name: "files.example", kind: a, want: []string{"NameError"}},
		{name: "site.example", kind: a, fromInit: true, want: []string{"Refused"}},
		{name: "later", kind: a, fromInit: true, want: []string{"NameError"}},
		{name: "later", kind: a, oldMember: true},
	} {
		q, _ := parseQuestion(queryFor(t, c.name, c.kind, !c.fromInit))
		if got := decode(t, answer(q, peers, !c.oldMember, hosts{"site.example", "*.files.example"})); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func FuzzAQueryGetsAShortResponse(f *testing.F) {
	f.Add(queryFor(f, "db", dnsmessage.TypeA, true))
	f.Add(queryFor(f, "2.83.27.172.in-addr.arpa", dnsmessage.TypePTR, true))
	f.Fuzz(func(t *testing.T, query []byte) {
		proxyHost(string(query))
		if q, ok := parseQuestion(query); ok {
			if response := answer(q, peers, true, nil); len(response) > 512 {
				t.Errorf("%d bytes", len(response))
			}
		}
	})
}

func TestWhenAConnectionHasFailed(t *testing.T) {
	const request = "CONNECT site.example:443 HTTP/1.1\r\n\r\n"
	for name, c := range map[string]struct {
		kind       Kind
		sent       string
		shut       bool
		waited     time.Duration
		halfClosed bool
		want       state
	}{
		"waits":                     {kind: Proxy, sent: request, waited: time.Second, want: waits},
		"gives up":                  {kind: Proxy, sent: request, shut: true, waited: time.Second, want: failed},
		"has said all":              {kind: Proxy, sent: request, shut: true, waited: time.Second, halfClosed: true, want: waits},
		"is refused":                {kind: Proxy, sent: request, waited: 2 * proxyPatience, want: failed},
		"direct, without a limit":   {kind: Direct, waited: time.Hour, want: waits},
		"awaits the server's words": {kind: Direct, shut: true, waited: time.Second, want: failed},
		"probes the port":           {kind: Direct, shut: true, waited: -time.Hour, want: withdrawn},
	} {
		ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = unix.Write(ends[1], []byte(c.sent))
		if c.shut {
			_ = unix.Shutdown(ends[1], unix.SHUT_WR)
		}
		conn := connection{kind: c.kind, fd: ends[0], began: time.Now().Add(-c.waited), halfClosed: c.halfClosed}
		if got := conn.check(); got != c.want {
			t.Errorf("%s: got %d", name, got)
		}
		conn.close()
		_ = unix.Close(ends[1])
	}
}

func TestOnlyACallerThatLeavesFailsALease(t *testing.T) {
	for stage, isFailure := range map[lease.Stage]bool{lease.Queue: true, lease.Verdict: true, lease.Fetch: false} {
		ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET, 0)
		if err != nil {
			t.Fatal(err)
		}
		request, err := json.Marshal(lease.Request{Stage: stage, Key: strings.Repeat("ab", 16), Count: 1, User: "0:0", Args: []string{"true"}})
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		s := standIn{log: &Log{Dir: t.TempDir()}, conns: []*connection{newConnection(Lease, ends[0])}}
		_, _ = unix.Write(ends[1], request)
		_, _ = unix.Read(ends[1], make([]byte, lease.MaxMessage))
		_ = unix.Close(ends[1])
		s.step()
		if found := Find(began, time.Time{}, s.log.Dir); (found != "") != isFailure || len(s.conns) > 0 {
			t.Errorf("%s: found %q, and %d connections wait", stage, found, len(s.conns))
		}
	}
}

func TestAFailureHitsOnlyTheCommandsOfItsTime(t *testing.T) {
	log, began := Log{Dir: t.TempDir()}, time.Now().Add(-time.Minute)
	log.add(began, "a request")
	log.save()
	for name, c := range map[string]struct {
		from, to time.Time
		hit      bool
	}{
		"earlier":          {began.Add(-time.Hour), began.Add(-time.Second), false},
		"ends in its wait": {began.Add(-time.Hour), began.Add(time.Second), true},
		"still runs":       {began, time.Time{}, true},
		"later":            {time.Now().Add(time.Second), time.Time{}, false},
	} {
		if got := Find(c.from, c.to, "", log.Dir); (got != "") != c.hit {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
