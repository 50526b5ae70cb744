package docker

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"

	"github.com/gofrs/flock"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/records"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/base/trustdir"
	"skerry.internal/internal/linux/hostbind"
)

const (
	// listenerLabel marks a listener's instances.
	listenerLabel = "docker.listener"
	// temporaryPrefix starts the directories of listeners without a name.
	temporaryPrefix = "+"
	identityKey     = "listener"
)

var namePattern = lazyre.New(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,63}$`)

// identity is the record of a listener.
type identity struct {
	// Format is the version of the directory's layout.
	Format             int
	ID, Host, Endpoint string
	// HiddenSocket puts the socket in a directory that even the containers that already run cannot see.
	HiddenSocket bool
}

// state is one listener's directory, which it holds locked.
type state struct {
	identity
	dir  string
	lock *flock.Flock
}

// openState keeps each agent's listeners apart, because none could manage another's instances.
func openState(cfg Config, agent string) (*state, error) {
	if cfg.Name != "" && !namePattern.MatchString(cfg.Name) {
		return nil, fmt.Errorf("--name: %.64q is not a name; use up to 64 letters, digits, '_', '.' and '-'", cfg.Name)
	}
	host, _ := os.Hostname() // it only has to be the same each time
	fresh := identity{Format: 1, ID: protocol.NewID()[:20], Host: host, Endpoint: cfg.Client.Endpoint, HiddenSocket: true}
	dir, err := filepath.Abs(filepath.Join(cfg.Dir, fmt.Sprintf("%.6x", sha256.Sum256([]byte(agent))), "listeners", cmp.Or(cfg.Name, temporaryPrefix+fresh.ID)))
	if err != nil {
		return nil, err
	}
	if err := trustdir.Make(dir, 0o700); err != nil {
		return nil, fmt.Errorf("the listener's state, beside the context file: %w", err)
	}
	s := &state{dir: dir}
	if err := s.acquire(); err != nil {
		return nil, err
	}
	s.identity, err = records.Dir[identity](dir).Get(identityKey)
	if errors.Is(err, os.ErrNotExist) {
		s.identity, err = fresh, records.Dir[identity](dir).Put(identityKey, fresh)
	}
	if err == nil && s.Format > fresh.Format {
		err = fmt.Errorf("%s belongs to a newer skerry; use that, or another --name", dir)
	}
	if err != nil {
		s.close()
	}
	return s, err
}

func (s *state) acquire() error {
	s.lock = flock.New(filepath.Join(s.dir, "lock"))
	switch locked, err := s.lock.TryLock(); {
	case err != nil:
		return fmt.Errorf("lock %s: %w; use a --context file on a file system that has locks", s.dir, err)
	case !locked:
		return fmt.Errorf("the listener %q is already running; use its DOCKER_HOST, or start another with --name", filepath.Base(s.dir))
	}
	return nil
}

func (s *state) close() { _ = s.lock.Unlock() }

func (s *state) labels() map[string]string { return map[string]string{listenerLabel: s.ID} }

// agentDir has all of the agent's listeners.
func (s *state) agentDir() string { return filepath.Join(s.dir, "..", "..") }

func (s *state) volumeDir() string { return filepath.Join(s.agentDir(), "volumes") }

// socketPath is short and on this host, which the state's directory need not be.
func (s *state) socketPath() string {
	const longestBase = 50
	base := os.TempDir()
	if hidden, err := hostbind.OwnDir(); s.HiddenSocket && err == nil {
		base = hidden
	} else if len(base) > longestBase {
		base = "/tmp"
	}
	return filepath.Join(base, "skerry-"+s.ID, "docker.sock")
}

// listen makes the socket's directory itself, so that no other user can have prepared it.
func (s *state) listen() (net.Listener, error) {
	name := s.socketPath()
	if err := checkHidden(name); err != nil {
		return nil, err
	}
	err := os.RemoveAll(filepath.Dir(name))
	if err == nil {
		err = os.Mkdir(filepath.Dir(name), 0o700)
	}
	if err != nil {
		return nil, fmt.Errorf("make the socket's directory: %w; set TMPDIR to a directory of your own", err)
	}
	if err := trustdir.Check(filepath.Dir(name)); err != nil {
		return nil, fmt.Errorf("the socket's directory: %w", err)
	}
	socket, err := net.Listen("unix", name)
	if err != nil {
		return nil, err
	}
	return socket, os.Chmod(name, 0o600)
}

// checkHidden refuses to serve if binds could show Skerry's own files, or the socket.
func checkHidden(socket string) error {
	const longestSocket = 107
	dir, err := hostbind.OwnDir()
	local := hostbind.LocalDir(os.Getuid())
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return nil
	case err != nil:
		return fmt.Errorf("no private directory: %w; set HOME to a directory of your own, or ask root to remove %s", err, local)
	case dir != local && len(socket) > longestSocket:
		return fmt.Errorf("%s is not yours, and %s is too long for a socket; set HOME to a shorter path, or ask root to remove the former", local, dir)
	}
	return nil
}

// sweepOthers erases the temporary listeners that were killed. Locks are trusted only on their own host.
func (s *state) sweepOthers(ctx context.Context, api *client.Client, log *slog.Logger) {
	host, _ := os.Hostname()
	entries, _ := os.ReadDir(filepath.Dir(s.dir)) // their leases also end them
	for _, entry := range entries {
		other := &state{dir: filepath.Join(filepath.Dir(s.dir), entry.Name())}
		other.identity, _ = records.Dir[identity](other.dir).Get(identityKey) // one that is starting has none
		if entry.Name() != temporaryPrefix+other.ID || other.ID == s.ID || other.Host != host || other.Endpoint != s.Endpoint || other.acquire() != nil {
			continue
		}
		if err := other.erase(ctx, api); err != nil {
			log.Warn("containers of an earlier listener not removed", "err", protocol.Message(err))
		}
		other.close()
	}
}
