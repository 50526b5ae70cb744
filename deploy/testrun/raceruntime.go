package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Go 1.26 gives all timers of a synctest bubble one context in the race detector. If two threads
// fire due timers at the same moment, they corrupt it, and the test binary crashes (golang/go#78156).
// These edits of timerSource use the context of the thread's processor, as Go 1.27 does.
// They match nothing in Go 1.27, so delete this file when go.mod requires that.
var timerEdits = strings.NewReplacer(
	"tsLocal = &bubble.timers", "tsLocal = &gp.m.p.ptr().timers",
	"= bubble.timers.raceCtx", "= gp.m.p.ptr().timers.raceCtx",
)

const timerSource = "src/runtime/time.go"

// compiler makes a go command whose first argument is a verb that builds.
type compiler func(args ...string) *exec.Cmd

// raceCompiler returns a compiler whose runtime has timerEdits. It keeps its files in dir.
func raceCompiler(dir string) (compiler, error) {
	installed, err := goCommand("env", "GOROOT").Output()
	if err != nil {
		return nil, fmt.Errorf("go env GOROOT: %w", err)
	}
	// go refuses an overlay in the module cache, where a downloaded toolchain is. A link gives it another path.
	root := filepath.Join(dir, "go")
	if err := os.Symlink(strings.TrimSpace(string(installed)), root); err != nil {
		return nil, err
	}
	source, err := os.ReadFile(filepath.Join(root, timerSource))
	if err != nil {
		return nil, err
	}
	overlay, err := writeOverlay(dir, root, map[string][]byte{timerSource: []byte(timerEdits.Replace(string(source)))})
	if err != nil {
		return nil, err
	}
	return func(args ...string) *exec.Cmd {
		cmd := goCommand(append([]string{args[0], "-overlay=" + overlay}, args[1:]...)...)
		cmd.Path, cmd.Env = filepath.Join(root, "bin", "go"), append(cmd.Env, "GOROOT="+root)
		return cmd
	}, nil
}
