package sandboxinit

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

var (
	// shells do not pass a signal on, so their children get it too.
	shells = []string{"sh", "bash", "dash", "ash", "ksh", "zsh"}
	// launchers pass a signal on to whole process groups, so their children get it instead.
	launchers = []string{"torchrun", "torch.distributed.run", "torch.distributed.launch", "timeout"}
)

// mainFirst sends SIGTERM to a command in rounds. A round reaches the main processes, and
// lasts until they have ended. Their helpers, such as data loader workers, continue meanwhile.
// What is left then has the main processes of the next round.
type mainFirst struct {
	leader int
	// members lists the command's processes.
	members  func() []int
	terminal bool
	// spared were left out of one round in favour of their children.
	spared map[int]bool
}

// run returns when no process is left. The shim ends the grace time.
func (m mainFirst) run() {
	m.spared = map[int]bool{}
	tree := readTree(append(m.members(), m.leader))
	signalEach(tree.pids, unix.SIGCONT) // an instance may be paused
	roots := tree.roots()
	if slices.Contains(roots, m.leader) { // the others are daemons, which it may need
		roots = []int{m.leader}
	}
	for len(tree.pids) > 0 {
		m.round(tree, roots)
		time.Sleep(wire.DefaultDrain) // tee still has output to write
		tree = readTree(m.members())
		roots = tree.roots()
	}
}

func (m mainFirst) round(tree processTree, roots []int) {
	targets := m.mains(tree, roots)
	if len(targets) == 0 { // they feed each other
		targets = roots
	}
	signalEach(targets, unix.SIGTERM, unix.SIGCONT)
	for _, pid := range targets {
		if m.terminal && slices.Contains(shells, programOf(pid)) {
			_ = unix.Kill(pid, unix.SIGHUP) // interactive shells ignore SIGTERM
			go repeatHangUp(m.members)
		}
	}
	for slices.ContainsFunc(targets, alive) {
		time.Sleep(20 * time.Millisecond)
	}
}

// mains returns the main processes at and below pids, parents first.
func (m mainFirst) mains(tree processTree, pids []int) (targets []int) {
	for _, pid := range pids {
		program := programOf(pid)
		if tree.readsOutput(pid, program) {
			continue
		}
		shell := slices.Contains(shells, program)
		// The end of a terminal's shell would send SIGHUP to its children.
		spare := slices.Contains(launchers, program) || shell && m.terminal
		var below []int
		if shell || spare {
			below = m.mains(tree, tree.children(pid))
		}
		if spare && len(below) > 0 && !m.spared[pid] {
			m.spared[pid] = true
		} else {
			targets = append(targets, pid)
		}
		targets = append(targets, below...)
	}
	return targets
}

func alive(pid int) bool { return stateOf(pid) != 0 }

// programOf returns the name of a process's program, or of the script or module that Python runs.
func programOf(pid int) string {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // it may have ended
	args := strings.Split(string(line), "\x00")
	program := strings.TrimPrefix(path.Base(args[0]), "-") // of a login shell
	if !strings.HasPrefix(program, "python") {
		return program
	}
	for _, arg := range args[1:] {
		if !strings.HasPrefix(arg, "-") {
			return path.Base(arg)
		}
	}
	return program
}

// processTree is a command's living processes at one moment.
type processTree struct {
	pids    []int
	parents map[int]int
	// outputs has what their standard output and error refer to.
	outputs map[string]bool
}

func readTree(pids []int) processTree {
	t := processTree{parents: map[int]int{}, outputs: map[string]bool{}}
	for _, pid := range pids {
		_, parent, err := proc.Identify(pid)
		if _, seen := t.parents[pid]; seen || err != nil || !alive(pid) {
			continue
		}
		t.pids = append(t.pids, pid)
		t.parents[pid] = parent
		t.outputs[streamOf(pid, unix.Stdout)] = true
		t.outputs[streamOf(pid, unix.Stderr)] = true
	}
	return t
}

func (t processTree) children(parent int) []int {
	return slices.DeleteFunc(slices.Clone(t.pids), func(pid int) bool { return t.parents[pid] != parent })
}

func (t processTree) roots() []int {
	return slices.DeleteFunc(slices.Clone(t.pids), func(pid int) bool {
		_, below := t.parents[t.parents[pid]]
		return below
	})
}

// readsOutput reports whether a process is later in a pipeline. Its end would break the writer's pipe.
func (t processTree) readsOutput(pid int, program string) bool {
	input := streamOf(pid, unix.Stdin)
	if input == "" { // init cannot see the descriptors of an instance's other users
		return program == "tee"
	}
	return strings.HasPrefix(input, "pipe:") && t.outputs[input]
}

func streamOf(pid, fd int) string {
	target, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, fd)) // "" if it is unknown
	return target
}
