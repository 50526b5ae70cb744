// Package userns starts processes as root of a new user namespace. Instances run in such a
// namespace, and so does whatever reads or writes their files with the right owners.
package userns

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
)

// Size is the number of ids in a range.
const Size = 65536

// Range maps consecutive ids of a namespace to the host's.
type Range struct {
	Inside int `json:"inside"`
	Host   int `json:"host"`
	Count  int `json:"count"`
}

// IDs are the users and groups of a namespace. The first range of each starts at 0.
type IDs struct {
	UIDs []Range `json:"uids"`
	GIDs []Range `json:"gids"`
	// NewUIDMap and NewGIDMap are the programs that an ordinary user needs for a range.
	NewUIDMap string `json:"newuidmap,omitempty"`
	NewGIDMap string `json:"newgidmap,omitempty"`
}

// Single maps root to the calling user, and nothing else.
func Single() IDs {
	return IDs{UIDs: []Range{{0, os.Getuid(), 1}}, GIDs: []Range{{0, os.Getgid(), 1}}}
}

// From maps Size users and groups to the host's from first on. Only root can use it.
func From(first int) IDs {
	return IDs{UIDs: []Range{{0, first, Size}}, GIDs: []Range{{0, first, Size}}}
}

// Ranged reports whether the namespace has more than one user.
func (m IDs) Ranged() bool { return len(m.UIDs) > 1 || len(m.UIDs) == 1 && m.UIDs[0].Count > 1 }

// Root returns the host's ids of the namespace's root.
func (m IDs) Root() (uid, gid int) { return m.UIDs[0].Host, m.GIDs[0].Host }

// Apply makes attr create the namespace. If the maps need a program, the new process must
// be started through Gate and wait for Map.
func (m IDs) Apply(attr *syscall.SysProcAttr) {
	attr.Cloneflags |= syscall.CLONE_NEWUSER
	if m.NewUIDMap != "" {
		return
	}
	attr.UidMappings, attr.GidMappings = sysMaps(m.UIDs), sysMaps(m.GIDs)
	if os.Geteuid() == 0 {
		attr.GidMappingsEnableSetgroups, attr.Credential = true, &syscall.Credential{}
	}
}

// Alias makes attr start a process in a namespace where the caller's own ids are uid and gid,
// unless they are those already.
func Alias(attr *syscall.SysProcAttr, uid, gid int) {
	if uid != os.Getuid() || gid != os.Getgid() {
		attr.Cloneflags |= syscall.CLONE_NEWUSER
		attr.UidMappings, attr.GidMappings = sysMaps([]Range{{uid, os.Getuid(), 1}}), sysMaps([]Range{{gid, os.Getgid(), 1}})
	}
}

func sysMaps(ranges []Range) (maps []syscall.SysProcIDMap) {
	for _, r := range ranges {
		maps = append(maps, syscall.SysProcIDMap{ContainerID: r.Inside, HostID: r.Host, Size: r.Count})
	}
	return maps
}

// Gate returns argv behind a shell that waits for a line on the descriptor fd, which must be
// below 10. A program gets its capabilities only if it is executed after the maps are written.
func Gate(argv []string, fd int) []string {
	return append([]string{"/bin/sh", "-c", fmt.Sprintf(`read -r _ <&%d && exec "$@" %d<&-`, fd, fd), "sh"}, argv...)
}

// Map writes the maps of a gated process and lets it continue. It closes gate.
func (m IDs) Map(ctx context.Context, pid int, gate *os.File) error {
	defer gate.Close()
	if err := errors.Join(runMap(ctx, m.NewUIDMap, pid, m.UIDs), runMap(ctx, m.NewGIDMap, pid, m.GIDs)); err != nil {
		return err
	}
	_, err := gate.WriteString("\n")
	return err
}

func runMap(ctx context.Context, program string, pid int, ranges []Range) error {
	args := []string{strconv.Itoa(pid)}
	for _, r := range ranges {
		args = append(args, strconv.Itoa(r.Inside), strconv.Itoa(r.Host), strconv.Itoa(r.Count))
	}
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, out)
	}
	return nil
}

// Start starts cmd as root of a new namespace. The caller waits for it, unless Start fails.
func (m IDs) Start(ctx context.Context, cmd *exec.Cmd) error {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	if m.Apply(cmd.SysProcAttr); m.NewUIDMap == "" {
		return cmd.Start()
	}
	theirs, gate, err := os.Pipe()
	if err != nil {
		return err
	}
	defer theirs.Close()
	cmd.Args = Gate(append([]string{cmd.Path}, cmd.Args[1:]...), 3+len(cmd.ExtraFiles))
	cmd.Path, cmd.ExtraFiles = cmd.Args[0], append(cmd.ExtraFiles, theirs)
	if err := cmd.Start(); err != nil {
		return errors.Join(err, gate.Close())
	}
	if err := m.Map(ctx, cmd.Process.Pid, gate); err != nil {
		_ = cmd.Wait() // it exits when the gate closes
		return err
	}
	return nil
}
