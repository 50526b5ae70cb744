package serverproof

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"
)

func TestOwnerOfAConnection(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			defer conn.Close()
		}
	}()
	for uid, trusted := range map[int]bool{os.Geteuid(): true, os.Geteuid() + 1: false} {
		conn, err := OwnedBy(new(net.Dialer).DialContext, uid)(t.Context(), "tcp", l.Addr().String())
		if err == nil {
			_ = conn.Close()
		}
		if trusted && err != nil || !trusted && !errors.As(err, new(*Error)) {
			t.Errorf("trusting user %d: %v", uid, err)
		}
	}
}

func FuzzOwnerIn(f *testing.F) {
	server, client := netip.MustParseAddrPort("127.0.0.1:7420"), netip.MustParseAddrPort("127.0.0.1:40000")
	row := func(local, remote, uid, inode string) string {
		return "0: " + local + " " + remote + " 01 0:0 00:0 0 " + uid + " 0 " + inode + " 1\n"
	}
	ours, theirs := spellings(server), spellings(client)
	// Neither the client's own end nor a connection that waits in the backlog names the server's owner.
	others := row(theirs[0], ours[0], "1000", "5") + row(ours[0], theirs[0], "0", "0")
	for table, want := range map[string]int{others: 0, others + row(ours[0], theirs[0], "7", "6"): 7, row(ours[1], theirs[1], "8", "6"): 8} {
		if uid, found := ownerIn(table, server, client); uid != want || found != (want != 0) {
			f.Errorf("got user %d, %t from:\n%s", uid, found, table)
		}
		f.Add(table)
	}
	f.Fuzz(func(_ *testing.T, table string) { ownerIn(table, server, client) })
}
