// Package rendezvous connects to a cluster from skerry up, which is known by its directory
// and not by an address. The directory records the current address, so clients follow the
// cluster to another port or login node.
//
// From another machine, each connection is an ssh session that runs DialCommand. That needs no
// local port and no TCP forwarding, and works on any login node. TLS stays end to end.
//
// Sites ban an address after a few refused logins. A refusal is therefore recorded in a file,
// which keeps all of the user's processes from logging in until the user has done so.
package rendezvous

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/base/shellword"
	"skerry.internal/internal/base/trustdir"
)

const (
	// Program is a link in the directory to the skerry that last started the cluster.
	Program = "skerry"
	// StateFile is a JSON object in the directory. Its key "host" says where the daemons last started.
	StateFile = "up.json"
	// DialCommand is the hidden command that calls Relay.
	DialCommand = "up-dial"
	// IsOwnProgram is a shell condition. It holds if the user has made the link $p, which has Program's name.
	// It comes before the program's own checks, which would be too late if another user had put it there.
	IsOwnProgram = `[ -n "$(find "$p" -prune -user "$(id -u)" 2>/dev/null)" ]`
)

// Place is where a cluster's directory is. Its keys are part of the context file.
type Place struct {
	Dir string `json:"cluster_dir,omitempty"`
	// Host is an ssh destination, or empty for this host.
	Host string `json:"ssh_host,omitempty"`
}

// Error is a failure to connect. Its text has a remedy.
type Error struct {
	text    string
	refused bool
}

// Error implements error.
func (e *Error) Error() string { return e.text }

func failure(format string, args ...any) error {
	return dialError(&Error{text: fmt.Sprintf(format, args...)})
}

func dialError(err error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: err} }

// Dialer returns a function for http.Transport.DialContext. It ignores the address.
func (p Place) Dialer() func(ctx context.Context, network, address string) (net.Conn, error) {
	t := &tunnel{Place: p}
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		if p.Host != "" {
			return t.dial(ctx)
		}
		return dial(ctx, p.Dir)
	}
}

func dial(ctx context.Context, dir string) (net.Conn, error) {
	listed := endpoint.Listed(filepath.Join(dir, endpoint.MembersFile))
	if len(listed) == 0 {
		return nil, failure("the cluster in %s is down; start it with: skerry up", dir)
	}
	conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, "tcp", strings.TrimPrefix(listed[0], "https://"))
	if err == nil {
		return conn, nil
	}
	if host := otherHost(dir); host != "" && endpoint.OnLoopback(listed[0]) {
		return nil, failure("the cluster in %s accepts connections only on %s; run this command there, or connect through ssh with: skerry up --ssh %s --dir %s",
			dir, host, shellword.Quote(host), shellword.Quote(dir))
	}
	return nil, failure("the cluster in %s does not respond (%v); resume it with: skerry up", dir, err)
}

// otherHost returns where the cluster last started, or "" if that is this host or unknown.
func otherHost(dir string) string {
	var state struct{ Host string }
	text, _ := os.ReadFile(filepath.Join(dir, StateFile)) // skerry up reports a damaged file
	if self, err := os.Hostname(); err != nil || json.Unmarshal(text, &state) != nil || state.Host == self {
		return ""
	}
	return state.Host
}

// Relay connects in and out to the cluster in dir, until either side ends.
func Relay(ctx context.Context, dir string, in io.Reader, out io.Writer) error {
	if err := trustdir.Check(dir); err != nil {
		return err
	}
	conn, err := dial(ctx, dir)
	if err != nil {
		return errors.Unwrap(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := fmt.Fprintln(out, Marker); err != nil {
		return err
	}
	done := make(chan error, 2)
	go func() { _, err := io.Copy(conn, in); done <- err }()
	go func() { _, err := io.Copy(out, conn); done <- err }()
	select {
	case err = <-done:
	case <-ctx.Done():
	}
	return err
}
