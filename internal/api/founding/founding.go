// Package founding keeps a coordinator that has lost its data from creating a second cluster.
//
// A reimaged host has only its configuration, so the evidence must come from the other members.
// Raft's leader dials each member at least once per heartbeat timeout, and a member without a
// leader at least once per two election timeouts. Only members dial the Raft port. Runners and
// clients are no evidence, because they also wait for a cluster that is restored from a backup.
package founding

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/proto/identity"
)

// MemberFile records in the data directory that this host has found its cluster. A later start
// then creates none, even if all other members are down. Its text is for the admin.
const MemberFile = "member.v1"

// DefaultTimeout is Raft's heartbeat and election timeout in a cluster. It must bridge a pause of the
// garbage collector or of the disk, and a failover must still end within 3 s: two timeouts, each up to
// twice as long, an election and the first commit.
const DefaultTimeout = 700 * time.Millisecond

// ErrClusterExists is wrapped by the error of Check.
var ErrClusterExists = errors.New("this coordinator's cluster already exists")

// Host is a coordinator without a certificate.
type Host struct {
	DataDir string
	// RaftListen is the host:port that Listen opens.
	RaftListen string
	// Others are the https endpoints of other coordinators.
	Others []string
	// ElectionTimeout is that of the other members. 0 means DefaultTimeout.
	ElectionTimeout time.Duration

	// Listen may be nil for TCP. Dial is needed only with Others.
	Listen func(address string) (net.Listener, error)
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
}

// Check returns nil if the host may create a cluster. That takes three election timeouts.
func (h Host) Check(ctx context.Context) error {
	path := filepath.Join(h.DataDir, MemberFile)
	evidence, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		found, err := h.search(ctx)
		if found == "" {
			return err
		}
		evidence = []byte(found + "\n")
		if err := atomicfile.Write(path, evidence, 0o600); err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	return fmt.Errorf("%w: %s. To create a new cluster anyway, stop all coordinators of the old one and delete %s",
		ErrClusterExists, strings.TrimSpace(string(evidence)), path)
}

// search returns the first evidence of a cluster, or "" if there is none.
func (h Host) search(ctx context.Context) (string, error) {
	if h.Listen == nil {
		h.Listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	ln, err := h.Listen(h.RaftListen)
	if err != nil {
		return "", fmt.Errorf("listen for the other coordinators: %w", err)
	}
	var probes sync.WaitGroup
	defer probes.Wait()
	defer func() { _ = ln.Close() }()
	searching, stop := context.WithTimeout(ctx, 3*cmp.Or(h.ElectionTimeout, DefaultTimeout))
	defer stop()
	evidence := make(chan string)
	report := func(text string) {
		select {
		case evidence <- text:
		case <-searching.Done():
		}
	}
	for _, endpoint := range h.Others {
		probes.Go(func() { h.ask(searching, endpoint, report) })
	}
	probes.Go(func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			probes.Go(func() { greet(searching, conn, report) })
		}
	})
	select {
	case text := <-evidence:
		return text, nil
	case <-searching.Done():
		return "", ctx.Err()
	}
}

// errSeen ends a handshake that has shown all that is needed.
var errSeen = errors.New("this coordinator has no certificate")

// ask reports an endpoint that presents a cluster's certificate.
func (h Host) ask(ctx context.Context, endpoint string, report func(string)) {
	conn, err := h.Dial(ctx, "tcp", strings.TrimPrefix(endpoint, "https://"))
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	read := func(state tls.ConnectionState) error {
		if peer, ok := identity.PeerOf(&state); ok {
			report(fmt.Sprintf("%s belongs to cluster %.64s", endpoint, peer.Cluster))
		}
		return errSeen
	}
	config := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: identity.ServerName, VerifyConnection: read,
		InsecureSkipVerify: true} //nolint:gosec // the handshake never completes, and nothing is sent
	_ = tls.Client(conn, config).HandshakeContext(ctx)
}

// greet reports a caller that asks for a cluster's certificate, as a port scan or health check does not.
func greet(ctx context.Context, conn net.Conn, report func(string)) {
	defer func() { _ = conn.Close() }()
	read := func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.ServerName == identity.ServerName {
			host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
			report(fmt.Sprintf("a coordinator at %s has called this one as a member", host))
		}
		return nil, errSeen
	}
	_ = tls.Server(conn, &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: read}).HandshakeContext(ctx)
}

// WithRejoin adds to err the commands that bring back a member that has lost its data.
func WithRejoin(err error, name string, others []string) error {
	return fmt.Errorf(`%w
If this coordinator was a member and has lost its data, rejoin it. As the cluster's admin:
  skerry cluster remove %[2]s
  skerry cluster join-token --coordinator --name %[2]s > join.token
Then, as root on this host, and with its --config if that is not the default:
  systemctl stop coordinator
  coordinator join %[3]s --name %[2]s --token-file join.token`, err, name, cmp.Or(strings.Join(others, ","), "ANOTHER_COORDINATOR"))
}
