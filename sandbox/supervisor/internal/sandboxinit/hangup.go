package sandboxinit

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// An interactive shell gets SIGHUP again this often, after this pause.
const (
	hangUpRepeats = 4
	hangUpPause   = 500 * time.Millisecond
)

// repeatHangUp signals the shells that still wait at a prompt. If a signal arrives just before
// readline blocks, bash notes it but acts only on the next one.
func repeatHangUp(members func() []int) {
	for range hangUpRepeats {
		time.Sleep(hangUpPause)
		tree := readTree(members())
		for _, pid := range tree.pids {
			if len(tree.children(pid)) == 0 && readsCommands(pid) {
				_ = unix.Kill(pid, unix.SIGHUP) // it may have ended
			}
		}
	}
}

// readsCommands reports whether a process is a shell that was given neither a script nor a command.
func readsCommands(pid int) bool {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // it may have ended
	args := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	hasOperand := slices.ContainsFunc(args[1:], func(arg string) bool { return !strings.HasPrefix(arg, "-") })
	return !hasOperand && slices.Contains(shells, programOf(pid))
}
