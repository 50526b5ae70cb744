package lease

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// command is what a child of the caller would inherit. Its texts need not be UTF-8.
type command struct {
	Args, Env [][]byte
	Dir       []byte
	Umask     int
	Stack     unix.Rlimit
	// Files are the numbers of the descriptors that come with it.
	Files []int
}

func convert[To, From string | []byte](list []From) (out []To) {
	for _, item := range list {
		out = append(out, To(item))
	}
	return out
}

func ownCommand(args []string) (*command, error) {
	dir, err := unix.Getwd()
	if err != nil {
		return nil, fmt.Errorf("working directory: %w", err)
	}
	c := &command{Args: convert[[]byte](args), Env: convert[[]byte](os.Environ()), Dir: []byte(dir), Umask: unix.Umask(0o077)}
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return nil, err
	}
	for _, entry := range open {
		fd, _ := strconv.Atoi(entry.Name())
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err == nil && flags&unix.FD_CLOEXEC == 0 {
			c.Files = append(c.Files, fd)
		}
	}
	if len(c.Files) >= maxFiles {
		return nil, fmt.Errorf("the command would inherit %d open files, and the limit is %d; close the others", len(c.Files), maxFiles-1)
	}
	return c, unix.Getrlimit(unix.RLIMIT_STACK, &c.Stack)
}

// sendTo uses a file, because a command can be larger than a message.
func (c *command) sendTo(proxy conn) error {
	fd, err := unix.MemfdCreate("command", unix.MFD_CLOEXEC)
	if err != nil {
		return err
	}
	file := os.NewFile(uintptr(fd), "command")
	defer func() { _ = file.Close() }()
	if err := json.NewEncoder(file).Encode(c); err != nil {
		return err
	}
	return proxy.send(struct{}{}, append([]int{fd}, c.Files...)...)
}

// maxCommand is above what the kernel allows for arguments and variables, in Base64.
const maxCommand = 32 << 20

// receiveCommand also returns a descriptor for each of command.Files.
func receiveCommand(caller conn) (*command, []int, error) {
	files, err := caller.receive(&struct{}{})
	if err != nil || len(files) == 0 {
		return nil, nil, io.EOF
	}
	file := os.NewFile(uintptr(files[0]), "command")
	defer func() { _ = file.Close() }()
	var c command
	if err := json.NewDecoder(io.NewSectionReader(file, 0, maxCommand)).Decode(&c); err != nil {
		return nil, nil, err
	}
	if len(c.Args) == 0 || len(c.Files) == 0 || len(c.Files) != len(files)-1 || slices.Min(c.Files) < 0 || slices.Max(c.Files) > 1<<20 {
		return nil, nil, errors.New("the command is incomplete")
	}
	return &c, files[1:], nil
}

// start runs the command in a process group of its own. It changes this process's directory and variables.
func (c *command) start(files []int, v Variables) (pid int, _ *End) {
	if err := unix.Chdir(string(c.Dir)); err != nil {
		return 0, Failure(fmt.Errorf("cannot change to the directory %.1000q: %w; use one that is not in /dev/shm or another tmpfs", c.Dir, err))
	}
	unix.Umask(c.Umask)
	_ = unix.Setrlimit(unix.RLIMIT_STACK, &c.Stack) // both sandboxes start with the same hard limit
	v.replaceEnvironment(convert[string](c.Env))
	const closed = ^uintptr(0)
	attr := &syscall.ProcAttr{Env: os.Environ(), Files: slices.Repeat([]uintptr{closed}, slices.Max(c.Files)+1), Sys: &syscall.SysProcAttr{Setpgid: true}}
	for i, number := range c.Files {
		attr.Files[number] = uintptr(files[i])
	}
	failed := execute(convert[string](c.Args), func(program string, args []string) (err error) {
		pid, err = syscall.ForkExec(program, args, attr)
		return err
	})
	return pid, failed
}

// execute finds a program as a shell does. It returns nil if run succeeds.
func execute(args []string, run func(program string, args []string) error) *End {
	if _, set := os.LookupEnv("PATH"); !set {
		_ = os.Setenv("PATH", defaultPath) // the name is valid
	}
	program, err := exec.LookPath(args[0])
	if err == nil || errors.Is(err, exec.ErrDot) {
		err = run(program, args)
	}
	if errors.Is(err, unix.ENOEXEC) {
		err = run("/bin/sh", append([]string{"sh", program}, args[1:]...))
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, os.ErrNotExist):
		return &End{Code: codeNotFound, Text: fmt.Sprintf("%.1000s: not found", args[0])}
	}
	return &End{Code: codeNotExecutable, Text: fmt.Sprintf("%.1000s: %v", args[0], cmp.Or(errors.Unwrap(err), err))}
}
