package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// guardCommand is the first argument with which testrun starts itself as the parent of a test binary.
const guardCommand = "guard"

var errExit = errors.New("exit status")

// guard runs a test binary, and fails if it leaves a process or mount behind.
type guard struct {
	// isolated is set if the guard has a mount namespace of its own. Mounts are checked only then.
	isolated bool
	// hide makes all tools unusable except those in tools.
	hide  bool
	tools string
	// hits is the file that receives the marks of instrumented programs.
	hits string
	// grace is how long processes may take to exit after the test binary.
	grace time.Duration
}

// guardMain returns the guard's exit status.
func guardMain(args []string) int {
	var g guard
	flags := flag.NewFlagSet(guardCommand, flag.ExitOnError)
	flags.BoolVar(&g.isolated, "isolated", false, "")
	flags.BoolVar(&g.hide, "hide", false, "")
	flags.StringVar(&g.tools, "tools", "", "")
	flags.StringVar(&g.hits, "hits", "", "")
	flags.DurationVar(&g.grace, "grace", 0, "")
	_ = flags.Parse(args) // exits on an error
	if err := g.run(flags.Args()); err != nil {
		fmt.Println(err)
		return 1
	}
	return 0
}

func (g guard) run(argv []string) error {
	if g.hide {
		if err := hideTools(strings.Split(g.tools, ",")); err != nil {
			return fmt.Errorf("hide the undeclared tools: %w", err)
		}
	}
	if g.hits != "" {
		if err := createHits(); err != nil {
			return err
		}
	}
	mounts, err := listMounts()
	if err != nil {
		return err
	}
	err = g.supervise(argv)
	if errors.Is(err, errExit) && g.hide {
		err = fmt.Errorf("%w\nif a program was not found or not permitted, it may be a hidden tool; put %s needs=TOOL above the test (see docs/develop/testing.md)", err, directive)
	}
	if g.isolated {
		err = errors.Join(err, checkMounts(mounts))
	}
	if g.hits != "" {
		err = errors.Join(err, copyFile(hitsFile, g.hits))
	}
	return err
}

// supervise returns when the command and all its descendants have ended.
func (g guard) supervise(argv []string) error {
	// Orphans become the guard's children, so no process can leave its tree.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("become a subreaper: %w", err)
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	exited, childless := reap(cmd.Process.Pid)
	var failure error
	if status := <-exited; status.Signaled() {
		failure = fmt.Errorf("signal: %v", status.Signal())
	} else if status.ExitStatus() != 0 {
		failure = fmt.Errorf("%w %d", errExit, status.ExitStatus())
	}
	select {
	case <-childless:
		return failure
	case <-time.After(g.grace):
		return errors.Join(failure, endLeftovers(childless, g.grace))
	}
}

// reap collects all children. It reports the status of one, and closes childless when none is left.
func reap(pid int) (exited chan unix.WaitStatus, childless chan struct{}) {
	exited, childless = make(chan unix.WaitStatus, 1), make(chan struct{})
	go func() {
		defer close(childless)
		for {
			var status unix.WaitStatus
			child, err := unix.Wait4(-1, &status, unix.WALL, nil)
			if errors.Is(err, unix.ECHILD) {
				return
			}
			if child == pid {
				exited <- status
				pid = 0 // the number can be reused
			}
		}
	}()
	return exited, childless
}
