package shim

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// launched is a host command that runs, and the shim's ends of what joins them.
type launched struct {
	pid     int // of the host command, a child of the shim
	control int
	out     int
	err     int
	image   *os.File // receives a prepared sandbox's command
	late    int      // socket for its secret files, if it has secrets
	family  execdir.Family
}

// launch starts the host command of the execution in dir, an absolute path. It must be called on a locked thread that
// lives as long as the shim: when that thread dies, the kernel kills the
// command (PR_SET_PDEATHSIG), which takes the sandbox with it (I1).
func launch(dir string, spec *wire.Spec, imageServer *os.File) (l launched, err error) {
	table := &fdTable{values: map[string]string{}, imageServer: imageServer}
	defer table.close()
	if err := addStdio(table, dir, spec, &l); err != nil {
		return l, err
	}
	defer func() {
		if err != nil {
			l.close()
		}
	}()
	if err := addControl(table, spec, &l); err != nil {
		return l, err
	}
	mapped, err := openMapped(spec)
	defer closeAll(mapped)
	if err != nil {
		return l, err
	}
	if err := mountServed(table, spec); err != nil {
		return l, err
	}
	root, err := prepareEmulated(table, spec)
	if err != nil {
		return l, err
	}
	if spec.Credential != nil && spec.StageDir != "" {
		err = addStagedFiles(table, spec, mapped)
	} else {
		err = table.addFiles(spec.Files, openFile)
	}
	if err != nil {
		return l, err
	}
	argv, err := joinNetwork(table, spec)
	if err == nil {
		argv, err = mountInEntry(table, argv)
	}
	if err != nil {
		return l, err
	}
	argv, attr := append(root.prefix, table.resolve(argv)...), procAttr(dir, spec, table)
	root.apply(attr.Sys)
	if err := leaveSessionKeyring(); err != nil {
		return l, err
	}
	restore := raiseScore(spec)
	l.pid, err = syscall.ForkExec(argv[0], argv, attr)
	restore()
	if err == nil && root.gate != nil {
		err = root.ids.Map(context.Background(), l.pid, root.gate)
	}
	if err != nil {
		return l, fmt.Errorf("start %s: %w", argv[0], nameLimits(err))
	}
	l.family = table.family
	if spec.Join != "" { // the sandbox is below the same family's namespace, and can outlive the one that it joins
		joined, _, _ := execdir.ReadIdentity(spec.Join) // without it, no daemon adopts the namespace from this sandbox
		l.family = joined.Family
	}
	return l, nil
}

func procAttr(dir string, spec *wire.Spec, table *fdTable) *syscall.ProcAttr {
	attr := &syscall.ProcAttr{
		Dir:   "/", // the execution's directory may be unreadable to the user
		Env:   append(slices.Clone(spec.Env), execdir.Mark(dir)),
		Files: table.descriptors(),
		Sys:   &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL},
	}
	if spec.Root != nil { // the host command is this program, which then starts fewer threads
		attr.Env = append(attr.Env, "GOMAXPROCS=1")
	}
	if c := spec.Credential; c != nil {
		attr.Sys.Credential = &syscall.Credential{Uid: c.UID, Gid: c.GID, Groups: c.Groups}
	}
	return attr
}

// addStdio makes descriptors 0, 1 and 2 of the command.
func addStdio(t *fdTable, dir string, spec *wire.Spec, l *launched) error {
	l.control, l.out, l.err = -1, -1, -1
	stdin, err := openStdin(dir, spec.Stdin)
	if err != nil {
		return err
	}
	t.add("", stdin)
	for _, end := range []*int{&l.out, &l.err} {
		var p [2]int
		if err := unix.Pipe2(p[:], unix.O_CLOEXEC); err != nil {
			l.close()
			return fmt.Errorf("output pipe: %w", err)
		}
		*end = p[0]
		t.add("", os.NewFile(uintptr(p[1]), "output"))
		// Programs open /dev/stdout and /dev/stderr, which asks the inode.
		if spec.Command != nil { // its user is not known here
			err = unix.Fchmod(p[1], 0o622)
		} else if c := spec.Credential; c != nil {
			err = unix.Fchown(p[1], int(c.UID), int(c.GID))
		}
		if err != nil {
			l.close()
			return fmt.Errorf("output pipe: %w", err)
		}
	}
	return nil
}

// openStdin gives the input. Its file is made readable to all, within the
// execution's private directory, so that /dev/stdin can be opened too.
func openStdin(dir, name string) (*os.File, error) {
	if name == "" {
		return os.Open(os.DevNull)
	}
	f, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return nil, fmt.Errorf("open stdin: %w", err)
	}
	if err := f.Chmod(0o444); err != nil {
		f.Close()
		return nil, fmt.Errorf("open stdin: %w", err)
	}
	return f, nil
}

// addControl makes the control socket and puts init's configuration into it.
func addControl(t *fdTable, spec *wire.Spec, l *launched) error {
	ours, theirs, err := controlPair()
	if err != nil {
		return err
	}
	l.control = ours
	t.add(wire.ControlName, os.NewFile(uintptr(theirs), wire.ControlName))
	config := configFor(spec)
	if spec.Prepared {
		if err := expectCommand(t, &config, l); err != nil {
			return err
		}
	}
	if spec.Command != nil {
		spec.Command.OOMScores = scoresFor(spec)
		if sharesRoot(spec) {
			spec.Command.Role = roleOf(spec)
		}
		command, err := wire.JSONFile("command", spec.Command)
		if err != nil {
			return err
		}
		config.Command, config.Serve = len(t.files), spec.Serve
		t.add("", command)
	}
	if entersItself(spec) {
		if config.Tasks, err = addTasks(t, spec.Cgroups); err != nil {
			return err
		}
	}
	if err := wire.Send(ours, config.Encode()); err != nil || spec.Prepared {
		return err
	}
	return sendSecrets(ours, spec.Secrets)
}

// expectCommand gives init the descriptors by which a prepared sandbox gets its command and secrets.
func expectCommand(t *fdTable, config *wire.InitConfig, l *launched) (err error) {
	if config.Secrets > 0 {
		var theirs int
		if l.late, theirs, err = controlPair(); err != nil {
			return err
		}
		config.Secrets, config.Late = 0, len(t.files)
		t.add("", os.NewFile(uintptr(theirs), "secrets"))
	}
	config.Image, err = addImage(t, l)
	return err
}

// addImage shares an empty file with init and returns its descriptor there.
func addImage(t *fdTable, l *launched) (fd int, err error) {
	if l.image, err = wire.AnonymousFile("command", nil); err != nil {
		return 0, err
	}
	if fd, err = unix.FcntlInt(l.image.Fd(), unix.F_DUPFD_CLOEXEC, 0); err != nil {
		return 0, fmt.Errorf("share the command file: %w", err)
	}
	t.add("", os.NewFile(uintptr(fd), "command"))
	return len(t.files) - 1, nil
}

// close closes the shim's ends after a failed launch.
func (l *launched) close() {
	for _, fd := range []*int{&l.control, &l.out, &l.err} {
		if *fd >= 0 {
			unix.Close(*fd)
			*fd = -1
		}
	}
}

func controlPair() (ours, theirs int, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, -1, fmt.Errorf("control socket: %w", err)
	}
	if err := unix.SetsockoptInt(fds[0], unix.SOL_SOCKET, unix.SO_PASSCRED, 1); err != nil {
		unix.Close(fds[0])
		unix.Close(fds[1])
		return -1, -1, fmt.Errorf("control socket: %w", err)
	}
	return fds[0], fds[1], nil
}
