package shim

import (
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// A served image is mounted by the first process that may: a root daemon's shim, "runnerd-shim mount"
// for an ordinary user's writable root, or "runnerd-shim enter" for that user's read-only one.

// startImageServer returns nil if the sandbox needs none. It runs on the thread that starts the host command.
func startImageServer(dir string, spec *wire.Spec) (*ondemand.Server, error) {
	if spec.OnDemand == nil || spec.Root != nil && sharesRoot(spec) {
		return nil, nil
	}
	server, err := ondemand.Start(spec.OnDemand, dir, &layer.Files{}, execdir.Mark(dir))
	return server, notMounted(err)
}

// launchServed is launch for a sandbox that may have an image server, which it kills after a failure.
func launchServed(dir string, spec *wire.Spec, server *ondemand.Server) (l launched, err error) {
	if server == nil {
		return launch(dir, spec, nil)
	}
	defer server.Socket.Close()
	// This thread can wait for the server's first responses.
	overdue := time.AfterFunc(wire.SetupLimit, func() { _ = unix.Kill(server.PID, unix.SIGKILL) })
	l, err = launch(dir, spec, server.Socket)
	overdue.Stop()
	if err != nil {
		server.Kill()
	}
	return l, err
}

// mountServed mounts a served image if the shim is root's. It must follow openMapped: the image can be
// below the source of a bind, and the kernel refuses to map the owners of a tree that has a FUSE mount.
func mountServed(t *fdTable, spec *wire.Spec) error {
	if t.imageServer == nil || os.Geteuid() != 0 {
		return nil
	}
	socket := t.imageServer
	t.imageServer = nil
	if _, err := enterStage(""); err != nil {
		return err
	}
	return notMounted(ondemand.Mount(socket, ondemand.Device, spec.OnDemand.Dir))
}

// mountInEntry returns a host command whose "runnerd-shim enter" mounts the image, if nothing else does.
func mountInEntry(t *fdTable, argv []string) ([]string, error) {
	socket := t.passImageServer()
	if socket == 0 {
		return argv, nil
	}
	device, err := os.OpenFile(ondemand.Device, unix.O_PATH, 0)
	if err != nil {
		return nil, notMounted(err)
	}
	t.add("", device)
	return slices.Insert(slices.Clone(argv), slices.Index(argv, "init")+1, wire.ImageServerFlag, strconv.Itoa(socket), strconv.Itoa(socket+1)), nil
}

// passImageServer returns the host command's descriptor of the server's socket. It is 0 if the image needs no further mount.
func (t *fdTable) passImageServer() int {
	if t.imageServer == nil {
		return 0
	}
	t.add("", t.imageServer)
	t.imageServer = nil
	return len(t.files) - 1
}
