package execdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"skerry.internal/sandbox/supervisor/internal/proc"
)

// Identity is shim.json. Init is pid 1 of the sandbox as the host sees it.
// The file is written before the command may start, so whoever finds it can
// tell for certain whether anything of the sandbox is still alive.
type Identity struct {
	BootID string  `json:"bootId"`
	Shim   proc.ID `json:"shim"`
	Init   proc.ID `json:"init"`
	// Host is the host command of a sandbox with a writable root, which is mounted in its namespace.
	Host proc.ID `json:"host,omitzero"`
	// Relays is set if the shim of an instance knows wire.AskRelay.
	Relays bool `json:"relays,omitempty"`
	// Family is set if the sandbox has started below the user namespace of a family.
	Family Family `json:"family,omitzero"`
}

// Family is the user namespace that a daemon made for the sandboxes of one family.
type Family struct {
	// Key is the Spec.Family that came with the namespace.
	Key string `json:"key"`
	// Inode is the namespace's number. Linux cannot reuse it while the sandbox runs.
	Inode uint64 `json:"inode"`
}

func ReadIdentity(dir string) (Identity, bool, error) {
	var id Identity
	b, err := os.ReadFile(filepath.Join(dir, ShimFile))
	if errors.Is(err, fs.ErrNotExist) {
		return id, false, nil
	}
	if err != nil {
		return id, false, fmt.Errorf("read identity: %w", err)
	}
	if err := json.Unmarshal(b, &id); err != nil {
		return id, false, fmt.Errorf("read identity of %s: %w", dir, err)
	}
	return id, true, nil
}

// ShareIdentity gives a command the identity of its instance, which is id. It links to the
// instance's file if it can, because creating an inode costs several times as much.
func ShareIdentity(instanceDir, dir string, id Identity) error {
	if os.Link(filepath.Join(instanceDir, ShimFile), filepath.Join(dir, ShimFile)) == nil {
		return nil
	}
	file, err := NewPendingFile(dir, ShimFile)
	if err != nil {
		return err
	}
	defer file.Close()
	return file.PublishJSON("identity", id)
}

// ErrJoinEnded means that the execution whose loopback is wanted does not run.
var ErrJoinEnded = errors.New("the execution to join has ended")

func OpenNamespace(dir, kind string) (*os.File, error) {
	return openNamespace(dir, kind, func(id Identity) proc.ID { return id.Init })
}

// OpenHostNamespace is OpenNamespace for Identity.Host.
func OpenHostNamespace(dir, kind string) (*os.File, error) {
	return openNamespace(dir, kind, func(id Identity) proc.ID { return id.Host })
}

func openNamespace(dir, kind string, of func(Identity) proc.ID) (*os.File, error) {
	id, found, err := ReadIdentity(dir)
	boot, bootErr := proc.BootID()
	if err := errors.Join(err, bootErr); err != nil {
		return nil, err
	}
	if !found || id.BootID != boot {
		return nil, ErrJoinEnded
	}
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/%s", of(id).PID, kind))
	// Checking the start time afterwards rules out a reused PID.
	if now, _, _ := proc.Identify(of(id).PID); now != of(id) || errors.Is(err, os.ErrNotExist) {
		_ = ns.Close()
		return nil, ErrJoinEnded
	}
	return ns, err
}

// MarkEnv is set in the environment of the host command, never inside of the
// sandbox, to the execution's directory.
const MarkEnv = "SKERRY_EXECUTION_DIR"

func Mark(dir string) string { return MarkEnv + "=" + dir }

// AssignedMark names a memory file that a prepared sandbox's shim holds open, because
// MarkEnv was set before the execution's directory was known.
func AssignedMark(dir string) string { return "execution:" + filepath.Base(dir) }
