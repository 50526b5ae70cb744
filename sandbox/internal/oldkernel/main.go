// Command oldkernel runs a program with only the system calls and flags of an older
// Linux, for tests. All descendants inherit its seccomp filter.
//
//	oldkernel [-linux 4.19] PROGRAM [ARG...]
//
// A filter cannot imitate the reported version, /proc, cgroups, mount options, the
// counting of RLIMIT_NPROC, arguments behind a pointer, or flags that an old kernel
// silently ignores. Those stay the host's. For a caller other than root, the filter
// also disables set-id programs such as newuidmap.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

func main() {
	linux := flag.String("linux", "4.19", "the `version` to imitate: 4.19 or 5.10")
	flag.Parse()
	fmt.Fprintln(os.Stderr, "oldkernel:", run(*linux, flag.Args()))
	os.Exit(1)
}

// run returns only if it fails.
func run(linux string, argv []string) error {
	if len(argv) == 0 {
		return errors.New("usage: oldkernel [-linux VERSION] PROGRAM [ARG...]")
	}
	imitated, ok := kernels[linux]
	if !ok {
		return fmt.Errorf("-linux: cannot imitate %q; use 4.19 or 5.10", linux)
	}
	path, err := exec.LookPath(argv[0])
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	if err := hide(newerThan(imitated)); err != nil {
		return err
	}
	return unix.Exec(path, argv, os.Environ())
}
