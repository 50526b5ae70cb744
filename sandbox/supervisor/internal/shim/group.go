package shim

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/sandbox/supervisor/internal/proc"
)

// group is the directory in which the supervisors of a group find each other. Each member has a file there, named by its number.
type group struct{ dir *os.File }

// routerHolder is a member's file.
type routerHolder struct {
	BootID    string  `json:"bootId"`
	Shim      proc.ID `json:"shim"`
	Namespace int     `json:"namespace"`
	// Names are missing in the files of earlier releases.
	Names []string `json:"names,omitempty"`
}

func (h routerHolder) exists() bool {
	now, _, _ := proc.Identify(h.Shim.PID)
	return now == h.Shim
}

func (g group) path() string { return fmt.Sprint("/proc/self/fd/", g.dir.Fd()) }

func (g group) file(number uint8) string { return filepath.Join(g.path(), strconv.Itoa(int(number))) }

func (g group) locked(work func() error) error {
	if err := unix.Flock(int(g.dir.Fd()), unix.LOCK_EX); err != nil {
		return os.NewSyscallError("flock", err)
	}
	defer func() { _ = unix.Flock(int(g.dir.Fd()), unix.LOCK_UN) }()
	return work()
}

// join takes the router of a member that still runs, or creates it. The caller closes the router, also after an error.
func (g group) join(link sandboxnet.Link, self routerHolder) (router *sandboxnet.Router, _ error) {
	err := g.locked(func() error {
		namespace, err := findRouter(g.path(), self.BootID)
		if err != nil {
			return err
		}
		if namespace != nil {
			defer namespace.Close()
		}
		if router, err = sandboxnet.OpenRouter(namespace, link); err != nil {
			return err
		}
		return g.announce(link, self, router)
	})
	return router, err
}

// announce needs the lock.
func (g group) announce(link sandboxnet.Link, self routerHolder, router *sandboxnet.Router) error {
	self.Namespace, self.Names = router.Namespace, link.Names
	return os.WriteFile(g.file(link.Member.Number), encode(self), 0o600)
}

// leave precedes the router's Close, so that no new member opens a descriptor that has been reused.
func (g group) leave(number uint8) error {
	if err := g.locked(func() error { return os.Remove(g.file(number)) }); !os.IsNotExist(err) {
		return err
	}
	return nil
}

// members serves outage.Sandbox. A member is live while its supervisor is.
func (g group) members(bootID string) (peers []sandboxnet.Peer, complete bool) {
	entries, err := os.ReadDir(g.path())
	complete = err == nil
	for _, entry := range entries {
		data, err := os.ReadFile(filepath.Join(g.path(), entry.Name()))
		complete = complete && err == nil
		number, err := strconv.ParseUint(entry.Name(), 10, 8)
		var holder routerHolder
		if err != nil || json.Unmarshal(data, &holder) != nil {
			continue
		}
		peer := sandboxnet.Peer{Names: holder.Names, Number: uint8(number), Live: holder.BootID == bootID && holder.exists()}
		peers, complete = append(peers, peer), complete && (!peer.Live || len(peer.Names) > 0)
	}
	return peers, complete
}

// findRouter returns nil if no member runs.
func findRouter(dir, bootID string) (*os.File, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		data, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		var holder routerHolder
		if json.Unmarshal(data, &holder) != nil || holder.BootID != bootID || !holder.exists() {
			continue // a member that could not write its file did not start
		}
		namespace, err := os.Open(fmt.Sprintf("/proc/%d/fd/%d", holder.Shim.PID, holder.Namespace))
		switch {
		case isGone(err) || os.IsPermission(err): // it is exiting
		case err != nil || holder.exists():
			return namespace, err
		default: // its pid was reused
			namespace.Close()
		}
	}
	return nil, nil
}
