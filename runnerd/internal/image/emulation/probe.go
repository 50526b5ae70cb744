package emulation

import (
	"cmp"
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/api/platform"
	"skerry.internal/internal/linux/binfmt"
	"skerry.internal/internal/linux/userns"
)

// nobody stands in for the users of a root daemon's sandboxes.
const nobody = 65534

// Probe tries each foreign architecture. programs has the emulators that the operator has named.
func Probe(ctx context.Context, shim string, architectures []string, programs map[string]string) (s Set) {
	for _, architecture := range platform.OfRunners() {
		if Foreign(architecture) != "" && slices.Contains(architectures, architecture) {
			s = append(s, probe(ctx, shim, architecture, programs[architecture]))
		}
	}
	return s
}

func probe(ctx context.Context, shim, architecture, program string) Emulator {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var problems []string
	if program == "" {
		registered, err := probeHost(ctx, architecture)
		if err == nil {
			return Emulator{Architecture: architecture, Program: registered, OnHost: true}
		}
		problems = append(problems, err.Error())
	}
	program, err := exec.LookPath(cmp.Or(program, binfmt.QEMU(architecture)))
	if err == nil {
		err = probeOwn(ctx, shim, binfmt.Handler{Architecture: architecture, Emulator: program})
	}
	if err == nil {
		return Emulator{Architecture: architecture, Program: program}
	}
	key := "images.emulators." + architecture
	return Emulator{Architecture: architecture, Problem: strings.Join(append(problems, err.Error()), ", and "),
		Remedy: "as root, install qemu-user-static and leave " + key + " unset; or, from Linux 6.7, set that key to a " + binfmt.QEMU(architecture) + " that every user can execute"}
}

func probeHost(ctx context.Context, architecture string) (string, error) {
	emulator, err := binfmt.Find(os.DirFS(binfmt.HostDir), architecture)
	if err != nil {
		return "", err
	}
	// The kernel has the file open, so it need not be visible here.
	if err := checkStatic(emulator); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return "", err
	}
	return emulator, runProgram(exec.CommandContext(ctx, programPath), architecture)
}

func probeOwn(ctx context.Context, shim string, h binfmt.Handler) error {
	if err := checkStatic(h.Emulator); err != nil {
		return err
	}
	self, err := os.Open(shim)
	if err != nil {
		return err
	}
	defer self.Close()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(pair[0]) // its unread message keeps the registration
	socket := os.NewFile(uintptr(pair[1]), "emulator")
	defer socket.Close()
	args, err := h.Args(5)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "/proc/self/fd/4", append(args, programPath)...)
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{self, socket}, &syscall.SysProcAttr{}
	ids := userns.Single()
	if os.Geteuid() == 0 {
		ids.UIDs[0].Host, ids.GIDs[0].Host = nobody, nobody
	}
	ids.Apply(cmd.SysProcAttr)
	return runProgram(cmd, h.Architecture)
}

const programPath = "/proc/self/fd/3"

// runProgram runs cmd with a foreign program at programPath. The descriptors of its ExtraFiles start at 4.
func runProgram(cmd *exec.Cmd, architecture string) error {
	fd, err := unix.MemfdCreate("probe", unix.MFD_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("memfd_create", err)
	}
	program := os.NewFile(uintptr(fd), "probe")
	defer program.Close()
	if _, err := program.Write(binfmt.Program(architecture)); err != nil {
		return err
	}
	cmd.Dir, cmd.Env, cmd.ExtraFiles = "/", []string{}, slices.Insert(cmd.ExtraFiles, 0, program)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("a test program failed: %.300s", cmp.Or(strings.Join(strings.Fields(string(out)), " "), err.Error()))
	}
	return nil
}

// checkStatic refuses an emulator that needs the host's libraries, which no image has.
func checkStatic(emulator string) error {
	file, err := elf.Open(emulator)
	if err != nil {
		return fmt.Errorf("read the program %s: %w", emulator, err)
	}
	defer func() { _ = file.Close() }()
	if slices.ContainsFunc(file.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		return fmt.Errorf("%s is not statically linked", emulator)
	}
	return nil
}
