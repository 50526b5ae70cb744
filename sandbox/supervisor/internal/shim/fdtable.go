package shim

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// fdTable collects the descriptors that the host command inherits, in the order
// of their numbers there, and fills them into arguments.
type fdTable struct {
	files  []*os.File
	names  []string          // of the files that have one
	values map[string]string // by placeholder
	// family is set by openFamily.
	family execdir.Family
	// imageServer is the socket of a server whose image the host command must mount, or nil.
	imageServer *os.File
}

func (t *fdTable) add(name string, f *os.File) {
	if name != "" {
		t.names = append(t.names, name)
		n := strconv.Itoa(len(t.files))
		t.values["{fd:"+name+"}"], t.values["{path:"+name+"}"] = n, "/proc/self/fd/"+n
	}
	t.files = append(t.files, f)
}

// resolve replaces the arguments that are placeholders.
func (t *fdTable) resolve(args []string) []string {
	out := make([]string, len(args))
	for i, arg := range args {
		out[i] = arg
		if v, ok := t.values[arg]; ok {
			out[i] = v
		} else if literal, ok := strings.CutPrefix(arg, wire.LiteralMark); ok {
			out[i] = literal
		}
	}
	return out
}

func (t *fdTable) descriptors() []uintptr {
	fds := make([]uintptr, len(t.files))
	for i, f := range t.files {
		fds[i] = f.Fd()
	}
	return fds
}

// close closes everything but the three standard streams' owner's copies; the
// child has its own by then.
func (t *fdTable) close() {
	for _, f := range t.files {
		f.Close()
	}
	t.files = nil
}

// addFiles opens, in order, the host paths and contents that the spec names.
// Argument lists come last since they may name any other file.
func (t *fdTable) addFiles(files []wire.FileArg, open func(wire.FileArg) (*os.File, error)) error {
	for _, f := range files {
		if f.Args != nil {
			continue
		}
		file, err := open(f)
		if err != nil {
			return err
		}
		t.add(f.Name, file)
	}
	for _, f := range files {
		if f.Args == nil {
			continue
		}
		args := t.resolve(f.Args)
		file, err := wire.AnonymousFile(f.Name, []byte(strings.Join(args, "\x00")+"\x00"))
		if err != nil {
			return err
		}
		t.add(f.Name, file)
	}
	return nil
}

// openFile opens a file argument as the shim itself sees it.
func openFile(f wire.FileArg) (*os.File, error) {
	if f.Path == "" {
		return wire.AnonymousFile(f.Name, f.Data)
	}
	return openPath(f.Name, f.Path)
}

func openPath(name, path string) (*os.File, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s %s: %w", name, path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}
