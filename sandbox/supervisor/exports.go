package supervisor

import (
	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/execlog"
	"skerry.internal/sandbox/supervisor/internal/sandboxinit"
	"skerry.internal/sandbox/supervisor/internal/shim"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// Spec and its parts say what to run. Package wire documents the fields.
//
//nolint:revive // aliases of documented types
type (
	Spec            = wire.Spec
	CgroupDir       = wire.CgroupDir
	CgroupSetting   = wire.CgroupSetting
	Command         = wire.Command
	Credential      = wire.Credential
	Entry           = wire.Entry
	Root            = wire.Root
	EntryMount      = wire.EntryMount
	Layout          = wire.Layout
	LayoutMount     = wire.LayoutMount
	LayoutFile      = wire.LayoutFile
	FileArg         = wire.FileArg
	Forward         = wire.Forward
	Input           = wire.Input
	Limits          = wire.Limits
	LogLimits       = wire.LogLimits
	Nest            = wire.Nest
	NodeAccess      = wire.NodeAccess
	NamespaceHolder = wire.NamespaceHolder
	Parts           = wire.Parts
	Process         = wire.Process
	Profile         = wire.Profile
	Quota           = wire.Quota
	Scratch         = wire.Scratch
	HostFile        = wire.HostFile
	Secret          = wire.Secret
	Tmpfs           = wire.Tmpfs
	Ulimit          = wire.Ulimit
	WindowSize      = wire.WindowSize
)

// Exit and Status describe an execution. The types of package execlog read its log.
//
//nolint:revive // aliases of documented types
type (
	Exit          = wire.Exit
	Kind          = wire.Kind
	LogStats      = wire.LogStats
	State         = wire.State
	Status        = wire.Status
	Usage         = wire.Usage
	Filter        = execlog.Filter
	LogAppender   = execlog.Appender
	LogPage       = execlog.LogPage
	LogReader     = execlog.LogReader
	LogRecord     = execlog.LogRecord
	Stream        = execlog.Stream
	StreamSummary = execlog.StreamSummary
)

// Names, defaults and limits of a Spec and of input.
const (
	SpecVersion         = wire.SpecVersion
	LaunchConnect       = wire.LaunchConnect
	ControlDir          = wire.ControlDir
	ControlSocket       = wire.ControlSocket
	PlaceFile           = wire.PlaceFile
	FilterFile          = wire.FilterFile
	JoinedFlag          = wire.JoinedFlag
	ScopedFlag          = wire.ScopedFlag
	OneIsMain           = wire.OneIsMain
	OneIsReaper         = wire.OneIsReaper
	MarkEnv             = execdir.MarkEnv
	DefaultGrace        = wire.DefaultGrace
	DefaultDrain        = wire.DefaultDrain
	DefaultHeadBytes    = wire.DefaultHeadBytes
	DefaultTailBytes    = wire.DefaultTailBytes
	DefaultSegmentBytes = wire.DefaultSegmentBytes
	MaxInputChunk       = wire.MaxInputChunk
	MaxSecretBytes      = wire.MaxSecretBytes
	MaxSecrets          = wire.MaxSecrets
	MaxSecretsBytes     = wire.MaxSecretsBytes
	MaxWindow           = wire.MaxWindow
	MaxWriter           = wire.MaxWriter
)

// The values of Kind, State and Stream.
const (
	KindExited        = wire.KindExited
	KindSignaled      = wire.KindSignaled
	KindTimedOut      = wire.KindTimedOut
	KindCancelled     = wire.KindCancelled
	KindOOMKilled     = wire.KindOOMKilled
	KindQuotaExceeded = wire.KindQuotaExceeded
	KindStartFailed   = wire.KindStartFailed
	KindLost          = wire.KindLost
	StateRunning      = wire.StateRunning
	StateExited       = wire.StateExited
	StateNeverStarted = wire.StateNeverStarted
	StateLost         = wire.StateLost
	Stdout            = execlog.Stdout
	Stderr            = execlog.Stderr
)

// Errors of a launch.
var (
	ErrSpec      = wire.ErrSpec         // the spec is invalid
	ErrRefused   = shim.ErrRefused      // the execution already ran, or was declared void
	ErrJoinEnded = execdir.ErrJoinEnded // the execution to join does not run
)

// Supervise is the shim's main function. Call it on the main goroutine.
func Supervise(dir string) error { return shim.Supervise(dir) }

// Init is the main function of pid 1 in the sandbox. It returns only if it fails.
func Init(args []string) error { return sandboxinit.Init(args) }

// Enter is the main function of the program that makes an image the sandbox's root and becomes init.
func Enter(args []string) error { return sandboxinit.Enter(args) }

// Isolate is the main function of the program that makes a sandbox from a Layout.
func Isolate(args []string) error { return shim.Isolate(args, sandboxinit.Enter) }

// Mount is the main function of the program that mounts Spec.Root for an ordinary user.
func Mount(args []string) error { return shim.Mount(args) }

// ReadExit returns the verdict in dir, or false while there is none.
func ReadExit(dir string) (Exit, bool, error) { return execdir.ReadExit(dir) }

// OpenLog returns a reader for the log of the execution in dir.
func OpenLog(dir string) *LogReader { return execlog.OpenLog(dir) }

// AppendLog creates or continues a log in dir that the caller writes, and OpenLog reads.
func AppendLog(dir string, limits LogLimits) (*LogAppender, error) {
	return execlog.Append(dir, limits)
}

// Summary returns at most limit bytes of each stream, from its head and its tail.
func Summary(dir string, limit int) (stdout, stderr StreamSummary, err error) {
	return FilteredSummary(dir, limit, nil, nil)
}

// FilteredSummary is like Summary, but applies the limit after each stream's filter, which may be nil.
func FilteredSummary(dir string, limit int, outFilter, errFilter Filter) (stdout, stderr StreamSummary, err error) {
	return execlog.Summary(dir, limit, outFilter, errFilter)
}

// HostMemoryDetail describes Exit.HostMemory.
const HostMemoryDetail = wire.HostMemoryDetail
