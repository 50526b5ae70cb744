package rendezvous

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/base/pause"
)

// IsRefusal reports whether err means that the user must log in again.
func IsRefusal(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.refused
}

// refusalIn returns the line in which ssh reports a refused login, also by a jump host, or "".
func refusalIn(stderr string) string {
	signs := []string{"Permission denied (", "Authentication failed", "Received disconnect from", "Host key verification failed", "Unable to negotiate"}
	// sshd closes the connection if PAM denies the account. Before its greeting, that is overload or a proxy's failure.
	if !strings.Contains(stderr, "_exchange_identification") && !strings.Contains(stderr, "closed by UNKNOWN") {
		signs = append(signs, "Connection closed by ")
	}
	for line := range strings.Lines(stderr) {
		if slices.ContainsFunc(signs, func(sign string) bool { return strings.Contains(line, sign) }) {
			return strings.TrimSuffix(strings.TrimSpace(line), ".")
		}
	}
	return ""
}

// file returns the path of a file about the host, or "" without a home directory.
// It ignores the XDG variables, because MCP clients do not pass them on.
func (s SSH) file(suffix string) string {
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	return filepath.Join(home, ".ssh", fmt.Sprintf("skerry-%.8x.%s", sha256.Sum256([]byte(s.host)), suffix))
}

// Refusal returns an error if the host has refused a login since the last call of NoteLogin.
func (s SSH) Refusal() error {
	line, err := os.ReadFile(s.file("refused"))
	if err == nil {
		return s.refused(string(line))
	}
	return nil
}

// NoteFailure takes the output of an ssh that exited with SSHFailed. It records and returns a refusal, and otherwise returns nil.
func (s SSH) NoteFailure(stderr string) error {
	line := refusalIn(stderr)
	if line == "" {
		return nil
	}
	_ = os.MkdirAll(filepath.Dir(s.file("refused")), 0o700)
	_ = os.WriteFile(s.file("refused"), []byte(line), 0o600) // without it, each process tries once
	return s.refused(line)
}

// NoteLogin lets all processes log in again.
func (s SSH) NoteLogin() { _ = os.Remove(s.file("refused")) }

func (s SSH) refused(line string) error {
	remedy := "log in again with: skerry up"
	if s.socket == "" {
		remedy = "ssh shares no login with this host, so use a key that needs no prompt, and " + remedy
	}
	return &Error{refused: true, text: fmt.Sprintf("ssh to %s failed (%s), and is not repeated because sites ban addresses for that; %s", s.host, line, remedy)}
}

// loggedIn reports whether the shared login exists.
func (s SSH) loggedIn() bool {
	if s.socket == "" {
		return false
	}
	conn, err := net.Dial("unix", s.socket)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// awaitTurn lets one process at a time replace a shared login, because all of them lose it together.
func (s SSH) awaitTurn(ctx context.Context) (release func()) {
	expanded := filepath.IsAbs(s.socket) && !strings.Contains(s.socket, "%") // an old ssh prints the pattern
	if !expanded || s.loggedIn() {
		return func() {}
	}
	lock, err := os.OpenFile(s.file("lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return func() {}
	}
	for !s.loggedIn() && !tryLock(lock) && pause.For(ctx, 20*time.Millisecond) {
		continue
	}
	return func() { _ = lock.Close() }
}
