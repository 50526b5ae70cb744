package bubblewrap

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"skerry.internal/sandbox/document"
	"skerry.internal/sandbox/seccomp"
	"skerry.internal/sandbox/supervisor"
)

// ErrUnsupported says that the document asks for something that bubblewrap, or
// the one of this host, can't give.
var ErrUnsupported = errors.New("bubblewrap can't express")

func unsupported(format string, args ...any) error {
	return fmt.Errorf("%w %s", ErrUnsupported, fmt.Sprintf(format, args...))
}

// Config says what the bubblewrap of this host can do.
type Config struct {
	// Path of the program.
	Path string
	// BindFD: it has --bind-fd, which checks that what was mounted is what the
	// descriptor refers to (bubblewrap 0.10, and 0.8 of Debian 12). Without it,
	// init makes that check.
	BindFD bool
	// Legacy restricts the command line to the options of bubblewrap 0.4.0. The
	// supervisor then sets the size and mode of each tmpfs. The caller must leave
	// the spec's Env empty, since the sandbox would inherit it.
	Legacy bool
	// LeavesBoundingSet: it does not empty the capability bounding set. Init then
	// gets CAP_SETPCAP, with which it empties all of the command's sets.
	LeavesBoundingSet bool
	// DisableUserns: its --disable-userns works here. Without it, seccomp alone
	// keeps sandboxed code from making user name spaces.
	DisableUserns bool
	// Init is where the document mounts the program that is to be pid 1.
	Init string
	// SystemDirs are directories that every user can reach; sources in them are
	// named by path, all others are handed over as descriptors.
	SystemDirs []string
	// StageDirs are directories that may be covered, in a private mount name
	// space, to make unreachable sources reachable. None of them may hold a
	// source that is named by path.
	StageDirs []string
}

// Backend makes supervisor specs. It is safe for concurrent use.
type Backend struct {
	config  Config
	filters *seccomp.Compiler
}

// New makes a backend.
func New(config Config) *Backend {
	return &Backend{config: config, filters: seccomp.NewCompiler(runtime.GOARCH)}
}

// Command translates the document. daemonUID tells whether the command needs a
// change of user, and with it whether paths must be staged.
func (b *Backend) Command(spec *specs.Spec, daemonUID int) (supervisor.Spec, error) {
	return b.command(&translation{config: b.config, spec: spec}, daemonUID)
}

func (b *Backend) command(t *translation, daemonUID int) (supervisor.Spec, error) {
	var out supervisor.Spec
	spec := t.spec
	if err := errors.Join(document.Check(spec), checkMasks(spec)); err != nil {
		return out, fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	argv, options, err := t.hostCommand()
	if err != nil {
		return out, err
	}
	out.Argv = append(argv, b.config.Init)
	if spec.Linux.Seccomp != nil {
		program, err := b.filters.Program(spec.Linux.Seccomp)
		if err != nil {
			return out, err
		}
		if t.image == nil {
			options = append(options, "--seccomp", t.addFile(supervisor.FileArg{Name: "seccomp", Data: program}))
		} else if entry, err := t.entry(program); err == nil {
			out.Argv, out.Root = append(out.Argv, entry...), t.image.Root
		} else {
			return out, err
		}
	} else if t.image != nil {
		return out, unsupported("an image without a seccomp filter")
	}
	out.Argv = append(out.Argv, "init")
	if checks := t.bindChecks(); len(checks) > 0 {
		t.files = append(t.files, supervisor.FileArg{Name: "binds", Args: checks})
		out.Argv = append(out.Argv, "--check-binds", "{path:binds}")
	}
	out.Argv = append(out.Argv, "{fd:control}", "--")
	out.Files = t.files
	if !t.ownsUsers() {
		out.Parts = t.parts(out.Argv, options)
		out.Files = append(t.files, supervisor.FileArg{Name: "args", Args: options})
	}
	for _, arg := range spec.Process.Args {
		out.Argv = append(out.Argv, supervisor.Literal(arg))
	}
	out.Limits, out.Tmpfs = document.Limits(spec), t.unsized
	return out, t.setCredential(&out, daemonUID)
}

// hostCommand returns the arguments that precede init's path, and bubblewrap's options.
func (t *translation) hostCommand() (argv, options []string, err error) {
	if t.ownsUsers() {
		argv, err = t.isolate()
		return argv, nil, err
	}
	options, err = t.options()
	return []string{t.config.Path, "--args", "{fd:args}", "--"}, options, err
}

// parts separates the sandbox from its command. argv ends before the command.
func (t *translation) parts(argv, options []string) *supervisor.Parts {
	p := t.spec.Process
	env := slices.DeleteFunc(slices.Clone(p.Env), func(pair string) bool { return strings.HasPrefix(pair, "PWD=") })
	// Only init has this variable. It then starts fewer threads and caches.
	options = slices.Concat(options[:t.envStart], []string{"--setenv", "GOMAXPROCS", "1"}, options[t.envEnd:t.cwd], []string{"/"}, options[t.cwd+1:])
	return &supervisor.Parts{
		Argv:    append(slices.Clone(argv), ""), // no program yet
		Files:   append(slices.Clone(t.files), supervisor.FileArg{Name: "args", Args: options}),
		Sources: t.named,
		Process: supervisor.Process{Args: p.Args, Env: append(env, "PWD="+p.Cwd), Cwd: p.Cwd}, // bubblewrap sets PWD too
	}
}

// setCredential makes the command run as the mapped host user.
func (t *translation) setCredential(out *supervisor.Spec, daemonUID int) error {
	uid, gid := t.spec.Linux.UIDMappings[0].HostID, t.spec.Linux.GIDMappings[0].HostID
	if uid == 0 || gid == 0 {
		return unsupported("the host's uid or gid 0 in a sandbox")
	}
	if daemonUID != 0 {
		if uid != uint32(daemonUID) {
			return unsupported("a change to uid %d by a daemon of uid %d", uid, daemonUID)
		}
		return nil
	}
	out.Credential = &supervisor.Credential{UID: uid, GID: gid}
	if t.ownsUsers() { // the agent's group reaches the gateway
		root, group := t.image.Root.IDs.Root()
		uid, gid, out.Credential.Groups = uint32(root), uint32(group), []uint32{gid}
		out.Credential.UID, out.Credential.GID = uid, gid
	}
	open := openDirs{}
	for _, f := range t.files {
		if f.Path == "" || !f.Mapped && f.Access == nil && open.reachable(f.Path, uid, gid) {
			continue
		}
		dir, err := t.stageDir()
		out.StageDir = dir
		return err
	}
	return nil
}
