// Command runnerd-shim supervises one execution ("supervise DIR", started by
// runnerd) and is pid 1 inside the sandbox ("init FD -- PROGRAM ARGS..."). Its other
// subcommands mount an image, register its emulator, isolate and enter it, access its files, keep their owner in bind mounts, and hold ended sandboxes' mount namespaces. Under other names, it is an instance's sudo, su and skerry-lease.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"

	"skerry.internal/internal/linux/bindowner"
	"skerry.internal/internal/linux/binfmt"
	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/lease"
	"skerry.internal/internal/linux/nshold"
	"skerry.internal/internal/linux/sudo"
	"skerry.internal/sandbox/supervisor"
)

func main() {
	if sudo.Invoked() {
		os.Exit(sudo.Main())
	}
	if path.Base(os.Args[0]) == lease.Name {
		lease.Main(os.Args[1:])
	}
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "runnerd-shim:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) == 2 && args[0] == "supervise":
		return supervisor.Supervise(args[1])
	case len(args) > 1 && args[0] == "init":
		return supervisor.Init(args[1:])
	case len(args) > 2 && args[0] == "enter":
		return supervisor.Enter(args[1:])
	case len(args) > 2 && args[0] == "mount":
		return supervisor.Mount(args[1:])
	case len(args) == 2 && args[0] == "files":
		os.Exit(instancefs.Main(args[1]))
	case len(args) > 1 && args[0] == lease.ProxyCommand:
		lease.Proxy(args[1], args[2:])
	case len(args) > 3 && args[0] == "isolate":
		return supervisor.Isolate(args[1:])
	case len(args) == 1 && args[0] == "hold": // keeps its namespaces until its input ends
		_, err := io.Copy(io.Discard, os.Stdin)
		return err
	case len(args) == 2 && args[0] == nshold.Command:
		return nshold.Main(args[1])
	case len(args) == 1 && args[0] == bindowner.Command:
		return bindowner.Serve()
	case len(args) == 1 && args[0] == bindowner.ReturnCommand:
		return bindowner.Return(os.Stdout, os.Stderr)
	case len(args) > 1 && args[0] == binfmt.Command:
		return binfmt.Main(args[1:])
	case len(args) > 1 && args[0] == "layer":
		return layer.Main(args[1:])
	}
	return errors.New("usage: runnerd-shim supervise DIR | runnerd-shim init FD -- PROGRAM ARGS...\nIt is started by runnerd, not by hand")
}
