// Package wire defines what the daemon, the shim and init exchange: the spec, the verdict,
// requests to the shim (request.go) and messages between shim and init (control.go).
//
// The JSON forms and the requests must stay compatible, because a new daemon adopts
// the running shims of an older one.
package wire

import (
	"cmp"
	"time"

	"skerry.internal/internal/linux/binfmt"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/linux/sandboxnet"
)

// SpecVersion is the version of spec.json that this package reads and writes.
const SpecVersion = 1

// Defaults for the durations and log limits that a Spec leaves at zero.
const (
	DefaultGrace        = 5 * time.Second
	DefaultDrain        = 500 * time.Millisecond
	DefaultHeadBytes    = 8 << 20
	DefaultTailBytes    = 24 << 20
	DefaultSegmentBytes = 4 << 20
)

// Spec says completely what one supervisor runs. The program in Argv must be
// bubblewrap (or something with the same manners) that ends up executing
// "runnerd-shim init" as pid 1 of a new pid namespace; or Launch says that such
// a process comes by itself.
type Spec struct {
	Version int    `json:"version"`
	ID      string `json:"id"`
	// Launch is empty, LaunchConnect or LaunchInstance.
	Launch string `json:"launch,omitempty"`
	// Argv is the complete host command, program first. "{fd:NAME}" stands for
	// the number of the inherited descriptor of the file NAME, "{path:NAME}" for
	// its path below /proc/self/fd, and "{fd:control}" for the control socket,
	// which must reach Init. Only whole arguments are placeholders; see Literal.
	Argv []string `json:"argv"`
	// Env is the environment of the host command, not of the sandbox.
	Env   []string  `json:"env,omitempty"`
	Files []FileArg `json:"files,omitempty"`
	// Credential is what the host command runs as; nil keeps the caller's own.
	Credential *Credential `json:"credential,omitempty"`
	// StageDir, used with Credential, is a directory that every user can reach.
	// In a mount namespace of its own the shim covers it with a tmpfs and binds
	// each host path of Files there, so that bubblewrap, which resolves a
	// descriptor back to a path, need not traverse the real parents.
	StageDir string `json:"stageDir,omitempty"`
	// SealMounts stops host mounts from propagating into the sandbox and makes
	// every mount below a read-only bind read-only, before the command starts.
	SealMounts bool `json:"sealMounts,omitempty"`
	// Tmpfs are mounts whose size and mode the shim sets before the command starts.
	Tmpfs []Tmpfs `json:"tmpfs,omitempty"`
	// Stdin names a file in the execution's directory; empty is /dev/null.
	Stdin   string        `json:"stdin,omitempty"`
	Timeout time.Duration `json:"timeoutNanos,omitempty"`
	// Grace is the time from SIGTERM to SIGKILL.
	Grace time.Duration `json:"graceNanos,omitempty"`
	// MainFirst sends SIGTERM to the command's main processes, and to the others after those have ended.
	// Its instance stops only after it. An older shim signals all.
	MainFirst bool `json:"mainFirst,omitempty"`
	// Main, with LaunchInstance, makes the command the main process, with which its instance stops.
	Main *MainStop `json:"main,omitempty"`
	// Drain is how long processes left behind by the command may go on.
	Drain   time.Duration `json:"drainNanos,omitempty"`
	Log     LogLimits     `json:"log"`
	Limits  Limits        `json:"limits"`
	Cgroups []CgroupDir   `json:"cgroups,omitempty"`
	// MemoryRequested has the sandbox killed after others when the host runs out of memory.
	MemoryRequested bool `json:"memoryRequested,omitempty"`
	// SharedProcs, if set, is an RLIMIT_NPROC that the sandbox shares with others. Init then
	// enforces Limits.MaxProcs by counting.
	SharedProcs uint64 `json:"sharedProcs,omitempty"`
	// SmallPipes shrinks the input pipe, and the output pipes while they are quiet. Start sets it if pipes are scarce.
	SmallPipes bool `json:"smallPipes,omitempty"`
	// Relayed says that the daemon sends its requests for an instance's command through the
	// connection of AskRun while there is no socket. A short command then needs none.
	Relayed bool `json:"relayed,omitempty"`
	// CPUs are the processors that the command starts on; none: the shim's own.
	CPUs []int `json:"cpus,omitempty"`
	// Quota, if set, is watched while the command runs.
	Quota *Quota `json:"quota,omitempty"`
	// Forward, if set, is what init listens to inside.
	Forward *Forward `json:"forward,omitempty"`
	// Link, if set, is the network that the shim sets up before the command starts.
	Link *sandboxnet.Link `json:"link,omitempty"`
	// Join is the directory of a running execution whose network namespace the
	// sandbox shares. That execution's init serves Forward.
	Join string `json:"join,omitempty"`
	// ScopeSockets denies the command abstract Unix sockets other than its own, if the kernel can.
	// An instance needs ScopedFlag for that, and then forwards only to the ports on which it listens itself.
	ScopeSockets bool `json:"scopeSockets,omitempty"`
	// UserNamespace is the path of a user namespace of an ordinary user, below which the sandbox starts.
	UserNamespace string `json:"userNamespace,omitempty"`
	// Family identifies UserNamespace to a later daemon. The shim records it if the sandbox starts below that namespace.
	Family string `json:"family,omitempty"`
	// Nsenter is the path of nsenter(1), which an ordinary user needs for that and for Join.
	Nsenter string `json:"nsenter,omitempty"`
	// Input, if set, makes the execution interactive; Stdin is empty then.
	Input *Input `json:"input,omitempty"`
	// Secrets that init gives to the command.
	Secrets []Secret `json:"secrets,omitempty"`
	// Command, if set, replaces init's arguments, variables and directory.
	Command *Command `json:"command,omitempty"`
	// Serve makes the sandbox an instance. Command then has the defaults of its commands.
	Serve bool `json:"serve,omitempty"`
	// Root, if set, is the sandbox's writable root.
	Root *Root `json:"root,omitempty"`
	// OnDemand, if set, has the shim serve the image: the lower layer of Root, or else that of "runnerd-shim enter".
	OnDemand *ondemand.Spec `json:"onDemand,omitempty"`
	// Emulator, if set, is registered in the user namespace of the host command.
	Emulator *binfmt.Handler `json:"emulator,omitempty"`
	// Holder, if set, gets the sandbox's mount namespaces. An older shim sends none.
	Holder *NamespaceHolder `json:"holder,omitempty"`
	// Parts, if set, lets a Pool prepare the sandbox.
	Parts *Parts `json:"-"`
	// Prepared is set by a Pool: the shim receives the command later.
	Prepared bool `json:"prepared,omitempty"`
}

// NamespaceHolder is a process that keeps mount namespaces allocated after their sandbox has ended.
type NamespaceHolder struct {
	// Socket is the path of a SOCK_SEQPACKET socket. Each message has Label and one namespace.
	Socket string `json:"socket"`
	Label  string `json:"label"`
}

// LiteralMark begins an argument that is no placeholder, whatever it looks like.
const LiteralMark = "{=}"

// LaunchConnect as Spec.Launch: the shim starts nothing. Somebody else makes the
// sandbox, whose pid 1 is "runnerd-shim init --connect SOCKET -- ARGV..." and
// comes in by a socket below ControlDir. From then on all is as for a sandbox
// that the shim started.
const LaunchConnect = "connect"

// Names for LaunchConnect.
const (
	// ControlDir in the execution's directory is what the sandbox must show to
	// its init, read-only; ControlSocket is the socket's name in it.
	ControlDir    = "control"
	ControlSocket = "sock"
	// PlaceFile, of Spec.Files, has as Args the command's working directory and
	// then its environment. They reach init by its socket, so that the one who
	// makes the sandbox keeps neither.
	PlaceFile = "place"
	// FilterFile, of Spec.Files, has as Data a seccomp program that init loads
	// before the command starts.
	FilterFile = "seccomp"
)

// FileArg is one descriptor that the host command inherits. Exactly one of
// Path, Data and Args is set.
type FileArg struct {
	Name string `json:"name"`
	// Path is a host path, opened O_PATH without following a final symlink.
	Path string `json:"path,omitempty"`
	// Mapped gives Path the Root's MountIDs. It needs a StageDir.
	Mapped bool `json:"mapped,omitempty"`
	// Access replaces the device node at Path by a copy, where the host allows that. It needs a StageDir.
	Access *NodeAccess `json:"access,omitempty"`
	// Data is handed over as the content of an anonymous file.
	Data []byte `json:"data,omitempty"`
	// Args are handed over NUL-terminated (bubblewrap's --args), after their
	// own placeholders are filled in. This keeps environment values out of the
	// command line, which every user of the host can read.
	Args []string `json:"args,omitempty"`
}

// NodeAccess has the host's ids that may open a device node as its owner or its group does.
type NodeAccess struct {
	Users  []uint32 `json:"users,omitempty"`
	Groups []uint32 `json:"groups,omitempty"`
}

// Credential is a host uid and gid, and the supplementary groups: none but these.
type Credential struct {
	UID    uint32   `json:"uid"`
	GID    uint32   `json:"gid"`
	Groups []uint32 `json:"groups,omitempty"`
}

// LogLimits bound what stays on disk, counted in bytes on disk.
type LogLimits struct {
	HeadBytes    int64 `json:"headBytes,omitempty"`
	TailBytes    int64 `json:"tailBytes,omitempty"`
	SegmentBytes int64 `json:"segmentBytes,omitempty"`
	// WaitForReader blocks the command's writes instead of dropping what a follower has not read.
	WaitForReader bool `json:"waitForReader,omitempty"`
}

// Limits of the command and all it starts; zero means none. Where no cgroup of the
// spec carries them, MaxProcs becomes a resource limit, and the shim measures
// the sandbox against MemoryBytes.
type Limits struct {
	MaxProcs    uint64  `json:"maxProcs,omitempty"`
	MemoryBytes uint64  `json:"memoryBytes,omitempty"`
	CPUs        float64 `json:"cpus,omitempty"`
	NoFile      uint64  `json:"noFile,omitempty"`
	FileSize    uint64  `json:"fileSize,omitempty"`
	// Core is the core dump limit; zero means that no core is written.
	Core uint64 `json:"core,omitempty"`
}

// CgroupDir is one control group directory that the shim creates, fills with
// the command before it starts, and removes at the end.
type CgroupDir struct {
	Path string `json:"path"`
	// V2 tells the unified hierarchy from a version 1 controller.
	V2 bool `json:"v2,omitempty"`
	// Controllers that this directory limits, such as "memory" or "pids".
	Controllers []string        `json:"controllers,omitempty"`
	Settings    []CgroupSetting `json:"settings,omitempty"`
	// Freezer lets a pause of the instance use this version 2 cgroup.
	Freezer bool `json:"freezer,omitempty"`
}

// CgroupSetting is one value to write into a file of the directory.
type CgroupSetting struct {
	File  string `json:"file"`
	Value string `json:"value"`
	// Optional settings may be missing on this kernel (swap accounting).
	Optional bool `json:"optional,omitempty"`
}

func ApplyDefaults(s *Spec) {
	s.Grace = cmp.Or(s.Grace, DefaultGrace)
	s.Drain = cmp.Or(s.Drain, DefaultDrain)
	s.Log.HeadBytes = cmp.Or(s.Log.HeadBytes, DefaultHeadBytes)
	s.Log.TailBytes = cmp.Or(s.Log.TailBytes, DefaultTailBytes)
	s.Log.SegmentBytes = cmp.Or(s.Log.SegmentBytes, DefaultSegmentBytes)
}

// Tmpfs is a tmpfs that the sandbox's runtime mounted without a size or mode.
type Tmpfs struct {
	Path  string `json:"path"`
	Bytes uint64 `json:"bytes"`
	// Mode is the permission bits of its root; zero leaves them.
	Mode uint32 `json:"mode,omitempty"`
}

// Quota bounds what the command may leave in a directory tree while it runs.
type Quota struct {
	// Dir is the host path of the tree.
	Dir string `json:"dir"`
	// Bytes and Entries are the limits; 0 means none.
	Bytes   int64 `json:"bytes,omitempty"`
	Entries int64 `json:"entries,omitempty"`
	// UsedBytes and UsedEntries are what is in it at the start.
	UsedBytes   int64 `json:"usedBytes,omitempty"`
	UsedEntries int64 `json:"usedEntries,omitempty"`
	// ElsewhereBytes and ElsewhereEntries count toward the limits, but are not in Dir. The used amounts include them.
	ElsewhereBytes   int64 `json:"elsewhereBytes,omitempty"`
	ElsewhereEntries int64 `json:"elsewhereEntries,omitempty"`
}

// Forward makes init listen on a port of the sandbox's loopback and join each
// connection to a unix socket. An instance's init serves proxy requests for local names itself.
type Forward struct {
	// Port on 127.0.0.1 inside the sandbox.
	Port int `json:"port"`
	// Socket is a path inside the sandbox.
	Socket string `json:"socket"`
}

// Input makes an execution interactive: its standard input is written while it
// runs, by WriteInput, instead of being a file or /dev/null.
type Input struct {
	// Terminal, if set, gives the command a terminal of this size for all three
	// standard streams, whose output is then one stream, Stdout. Otherwise its
	// standard input is a pipe.
	Terminal *WindowSize `json:"terminal,omitempty"`
}

// WindowSize of a terminal, in characters.
type WindowSize struct {
	Rows uint16 `json:"rows"`
	Cols uint16 `json:"cols"`
}

// MaxWindow bounds rows and columns.
const MaxWindow = 1000

// Secret is a value of the operator's that init gives to the command, in a
// variable or in a file. The spec, which lies on disk, names where the value is;
// the shim reads it when it launches and hands it to init over the control
// socket, so that it is in no other file and on no command line.
type Secret struct {
	// Path is the host file with the value.
	Path string `json:"path"`
	// Env names a variable; one line end after the value is cut off.
	Env string `json:"env,omitempty"`
	// File is an absolute path in a place of the sandbox that its user can write.
	// Init makes it, and its directory, for that user alone.
	File string `json:"file,omitempty"`
}

// Bounds of secrets: the messages wait in a socket's buffer until there is an init.
const (
	MaxSecretBytes  = 32 << 10
	MaxSecretsBytes = 64 << 10 // of one execution together
	MaxSecrets      = 16
)

// SecretName is what records and errors may tell of a secret.
func SecretName(s Secret) string { return s.Env + s.File }
