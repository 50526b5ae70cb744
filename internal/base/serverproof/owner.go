package serverproof

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// acceptLimit is how long a server may take to accept a connection.
const acceptLimit = 30 * time.Second

// OwnedBy returns a Dial whose loopback connections reach only the processes of some users.
// Only Linux has skerry dev and reports a socket's owner, so other systems get dial itself.
func OwnedBy(dial Dial, users ...int) Dial {
	if runtime.GOOS != "linux" {
		return dial
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		if err := checkOwner(ctx, conn, users); err != nil {
			_ = conn.Close()
			return nil, err
		}
		return conn, nil
	}
}

func checkOwner(ctx context.Context, conn net.Conn, users []int) error {
	const remedy = "so it got no token; start your own with: skerry dev --listen 127.0.0.1:0; or if you trust it, set SKERRY_TOKEN"
	client, server := conn.LocalAddr().(*net.TCPAddr).AddrPort(), conn.RemoteAddr().(*net.TCPAddr).AddrPort()
	if !server.Addr().IsLoopback() {
		return nil
	}
	uid, err := awaitOwner(ctx, server, client)
	if err != nil {
		return refusal("the owner of the server at %s is unknown (%v), %s", server, err, remedy)
	}
	if !slices.Contains(users, uid) {
		return refusal("the server at %s belongs to user %d, %s", server, uid, remedy)
	}
	return nil
}

// awaitOwner waits until a process has accepted the connection. Before that, Linux may list it as root's.
func awaitOwner(ctx context.Context, server, client netip.AddrPort) (uid int, err error) {
	ctx, cancel := context.WithTimeout(ctx, acceptLimit)
	defer cancel()
	for pause := time.Millisecond; ; pause = min(2*pause, time.Second) {
		for _, file := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
			table, err := os.ReadFile(file)
			if err != nil && (file == "/proc/net/tcp" || !errors.Is(err, fs.ErrNotExist)) {
				return 0, err
			}
			if uid, found := ownerIn(string(table), server, client); found {
				return uid, nil
			}
		}
		select {
		case <-ctx.Done():
			return 0, errors.New("no process on this host has accepted the connection")
		case <-time.After(pause):
		}
	}
}

// ownerIn finds an accepted socket in a table like /proc/net/tcp.
func ownerIn(table string, local, remote netip.AddrPort) (uid int, found bool) {
	const localField, remoteField, uidField, inodeField = 1, 2, 7, 9
	locals, remotes := spellings(local), spellings(remote)
	for line := range strings.Lines(table) {
		f := strings.Fields(line)
		if len(f) > inodeField && slices.Contains(locals, f[localField]) && slices.Contains(remotes, f[remoteField]) && f[inodeField] != "0" {
			uid, err := strconv.Atoi(f[uidField])
			return uid, err == nil
		}
	}
	return 0, false
}

// spellings returns an address as the tables print it. An IPv4 address can be in both.
func spellings(a netip.AddrPort) (all []string) {
	long := a.Addr().As16()
	for _, raw := range [][]byte{a.Addr().Unmap().AsSlice(), long[:]} {
		text := ""
		for word := range slices.Chunk(raw, 4) {
			text += fmt.Sprintf("%08X", binary.NativeEndian.Uint32(word))
		}
		all = append(all, fmt.Sprintf("%s:%04X", text, a.Port()))
	}
	return all
}
