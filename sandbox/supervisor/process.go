package supervisor

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Process is the command that a prepared sandbox receives.
type Process struct {
	Args []string `json:"args"`
	Env  []string `json:"env"`
	Cwd  string   `json:"cwd"`
}

const (
	wordBytes     = 8
	maxImageBytes = 512 << 10
)

// An image is a Process in a form that the forked leader can execute without
// allocating: a table of offsets, then NUL-terminated strings. The table starts with
// these words. The zero-terminated lists of paths, arguments and variables follow.
const (
	imageWords = iota // the table's length
	imageCwd
	imageArgs
	imageEnv
	imagePaths
)

// What init reports as failed.
const (
	failedExec  = "execute "
	failedChdir = "chdir"
)

func (p Process) paths() []string {
	search := ""
	for _, pair := range p.Env {
		if value, ok := strings.CutPrefix(pair, "PATH="); ok {
			search = value
		}
	}
	return lookPath(p.Args[0], search)
}

// fits reports whether p can be encoded as an image.
func (p Process) fits() bool {
	if len(p.Args) == 0 {
		return false
	}
	size := (imagePaths + 3) * wordBytes
	for _, s := range slices.Concat(p.paths(), p.Args, p.Env, []string{p.Cwd}) {
		if size += wordBytes + len(s) + 1; size > maxImageBytes || strings.ContainsRune(s, 0) {
			return false
		}
	}
	return true
}

func (p Process) image() []byte {
	paths := p.paths()
	args := imagePaths + len(paths) + 1
	env := args + len(p.Args) + 1
	words := env + len(p.Env) + 1
	image := make([]byte, words*wordBytes)
	set := func(word, value int) { binary.NativeEndian.PutUint64(image[word*wordBytes:], uint64(value)) }
	add := func(word int, list ...string) {
		for i, s := range list {
			set(word+i, len(image))
			image = append(append(image, s...), 0)
		}
	}
	set(imageWords, words)
	set(imageArgs, args*wordBytes)
	set(imageEnv, env*wordBytes)
	add(imageCwd, p.Cwd)
	add(imagePaths, paths...)
	add(args, p.Args...)
	add(env, p.Env...)
	return image
}

// expectImage makes the leader read its command from fd once it may start.
func (p *leaderPlan) expectImage(fd int) error {
	b, err := unix.Mmap(-1, 0, maxImageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return err
	}
	p.imageFD, p.image = uintptr(fd), (*[maxImageBytes / wordBytes]uintptr)(unsafe.Pointer(&b[0]))
	return nil
}

// nameFromImage adds the program or directory to the error of a prepared leader.
func nameFromImage(err error, fd int) error {
	e, ok := errors.AsType[*startError](err)
	if !ok || fd <= 0 {
		return err
	}
	image := make([]byte, maxImageBytes)
	_, _ = unix.Pread(fd, image, 0) // without it, the names are empty
	word := func(offset uint64) uint64 { return binary.NativeEndian.Uint64(image[offset:]) }
	switch e.what {
	case failedExec:
		e.what += unix.ByteSliceToString(image[word(word(imageArgs*wordBytes)):])
	case failedChdir:
		return fmt.Errorf("%s: %w", unix.ByteSliceToString(image[word(imageCwd*wordBytes):]), err)
	}
	return err
}

// checkCwd refuses a working directory outside the sandbox's root, to which a link
// into /proc/self/fd could lead. The kernel reports one as "(unreachable)/...".
//
//go:norace
//go:nosplit
//go:nocheckptr
func checkCwd(p *leaderPlan) syscall.Errno {
	_, _, errno := syscall.RawSyscall(unix.SYS_GETCWD, uintptr(unsafe.Pointer(&p.cwd[0])), unix.PathMax, 0)
	if errno == 0 && p.cwd[0] != '/' {
		return syscall.EACCES
	}
	return errno
}

// execImage runs in the forked leader and returns only on failure. It tries the
// paths as execFirst does.
//
//go:norace
//go:nosplit
//go:nocheckptr
func execImage(p *leaderPlan) (stage uint32, errno syscall.Errno) {
	table, base := p.image, uintptr(unsafe.Pointer(p.image))
	if _, _, errno = syscall.RawSyscall6(unix.SYS_PREAD64, p.imageFD, base, maxImageBytes, 0, 0, 0); errno != 0 {
		return stageHandshake, errno
	}
	for i := imageCwd; i < len(table) && uintptr(i) < table[imageWords]; i++ {
		if table[i] != 0 {
			table[i] += base
		}
	}
	if _, _, errno = syscall.RawSyscall(unix.SYS_CHDIR, table[imageCwd], 0, 0); errno == 0 {
		errno = checkCwd(p)
	}
	if errno != 0 {
		return stageChdir, errno
	}
	worst := syscall.ENOENT
	for i := imagePaths; i < len(table) && table[i] != 0; i++ {
		_, _, errno = syscall.RawSyscall(unix.SYS_EXECVE, table[i], table[imageArgs], table[imageEnv])
		if errno == syscall.EACCES {
			worst = errno
		} else if errno != syscall.ENOENT && errno != syscall.ENOTDIR {
			return stageExec, errno
		}
	}
	return stageExec, worst
}
