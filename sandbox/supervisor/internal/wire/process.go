package wire

import (
	"encoding/binary"
	"path/filepath"
	"slices"
	"strings"
)

// Parts is a Spec split into sandbox and command, so that a Pool can build the
// sandbox before it knows the command.
type Parts struct {
	// Argv and Files replace those of the Spec. They contain nothing of Process.
	Argv  []string
	Files []FileArg
	// Sources are the mounted host paths that are not in Files.
	Sources []string
	// Private, if set, is a directory in Files that only this execution mounts, such as
	// that of its gateway socket. A Pool replaces it with another of the same content,
	// and creates directories named prepared_* beside it.
	Private string
	Process Process
}

// Poolable reports whether a Pool can prepare the sandbox. Input and a joined network
// belong to one execution. So does the gateway's socket, which must be in Parts.Private.
func (s *Spec) Poolable() bool {
	if s.Parts == nil || s.Stdin != "" || s.Input != nil || s.Join != "" || !s.Parts.Process.Fits() {
		return false
	}
	if s.Parts.Private == "" {
		return s.Forward == nil
	}
	return slices.ContainsFunc(s.Parts.Files, func(f FileArg) bool { return f.Path == s.Parts.Private })
}

// Process is the command that a prepared sandbox receives.
type Process struct {
	Args []string `json:"args"`
	Env  []string `json:"env"`
	Cwd  string   `json:"cwd"`
}

const (
	WordBytes     = 8
	MaxImageBytes = 512 << 10
)

// An image is a Process in a form that the forked leader can execute without
// allocating: a table of offsets, then NUL-terminated strings. The table starts with
// these words. The zero-terminated lists of paths, arguments and variables follow.
const (
	ImageWords = iota // the table's length
	ImageCwd
	ImageArgs
	ImageEnv
	ImagePaths
)

// What init reports as failed.
const (
	FailedExec  = "execute "
	FailedChdir = "chdir"
)

func (p Process) paths() []string {
	search := ""
	for _, pair := range p.Env {
		if value, ok := strings.CutPrefix(pair, "PATH="); ok {
			search = value
		}
	}
	return LookPath(p.Args[0], search)
}

// Fits reports whether p can be encoded as an image.
func (p Process) Fits() bool {
	if len(p.Args) == 0 {
		return false
	}
	size := (ImagePaths + 3) * WordBytes
	for _, s := range slices.Concat(p.paths(), p.Args, p.Env, []string{p.Cwd}) {
		if size += WordBytes + len(s) + 1; size > MaxImageBytes || strings.ContainsRune(s, 0) {
			return false
		}
	}
	return true
}

// EncodeImage lays p out for the leader.
func EncodeImage(p Process) []byte {
	paths := p.paths()
	args := ImagePaths + len(paths) + 1
	env := args + len(p.Args) + 1
	words := env + len(p.Env) + 1
	image := make([]byte, words*WordBytes)
	set := func(word, value int) { binary.NativeEndian.PutUint64(image[word*WordBytes:], uint64(value)) }
	add := func(word int, list ...string) {
		for i, s := range list {
			set(word+i, len(image))
			image = append(append(image, s...), 0)
		}
	}
	set(ImageWords, words)
	set(ImageArgs, args*WordBytes)
	set(ImageEnv, env*WordBytes)
	add(ImageCwd, p.Cwd)
	add(ImagePaths, paths...)
	add(args, p.Args...)
	add(env, p.Env...)
	return image
}

// LookPath gives what execve should try for program, in order.
func LookPath(program, search string) []string {
	if strings.Contains(program, "/") {
		return []string{program}
	}
	var paths []string
	for _, dir := range filepath.SplitList(search) {
		if dir != "" {
			paths = append(paths, filepath.Join(dir, program))
		}
	}
	return paths
}
