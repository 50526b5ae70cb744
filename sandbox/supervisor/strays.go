package supervisor

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/proc"
)

// EndAbandoned ends a sandbox whose execution's directory was removed while it
// ran, and tells whether there was one: such an execution did start.
//
// It also ends what a shim that was killed during the set-up may have left:
// bubblewrap asks for its child's death together with its own only late, and a
// child that lost it before waits for ever. No command runs in such a sandbox,
// but it holds mounts. It returns when they are gone.
func EndAbandoned(dir string) (found bool, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return false, fmt.Errorf("look for strays: %w", err)
	}
	pids, err := proc.Numbers("/proc")
	if err != nil {
		return false, fmt.Errorf("look for strays: %w", err)
	}
	for _, pid := range pids {
		if !hasMark(pid, dir) {
			continue
		}
		id, _, err := proc.Identify(pid)
		if err != nil || !hasMark(pid, dir) {
			continue // gone meanwhile
		}
		found = true
		// Its child, the sandbox's init, dies with it, but a little later.
		for _, p := range append(childrenOf(pid), id) {
			if err := p.KillAndWait(); err != nil {
				return found, err
			}
		}
	}
	return found, nil
}

// childrenOf a process with one thread, as bubblewrap is.
func childrenOf(pid int) (all []proc.ID) {
	for _, n := range proc.ReadPIDs(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid)) {
		if id, parent, err := proc.Identify(n); err == nil && parent == pid {
			all = append(all, id)
		}
	}
	return all
}

func hasMark(pid int, dir string) bool {
	env, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/environ")
	if err != nil {
		return false
	}
	for pair := range bytes.SplitSeq(env, []byte{0}) {
		if string(pair) == execdir.Mark(dir) {
			return true
		}
		if bytes.HasPrefix(pair, []byte(execdir.Mark(filepath.Join(filepath.Dir(dir), preparedPrefix)))) {
			return parentAssigned(pid, dir)
		}
	}
	return false
}

func parentAssigned(pid int, dir string) bool {
	_, parent, err := proc.Identify(pid)
	if err != nil {
		return false
	}
	fds, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", parent))
	return slices.ContainsFunc(fds, func(fd string) bool {
		target, _ := os.Readlink(fd)
		return target == "/memfd:"+execdir.AssignedMark(dir)+" (deleted)"
	})
}
