package wire

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/userns"
)

// MsgSession opens a session in an instance, a sandbox whose init starts any number of commands.
// Each has a session: a control socket of its own, whose far end the shim passes to init.
//
//	shim -> init     'N' with the session's socket
//	caller -> init   config, with the three standard streams and the Command; then 'T', 'K', 'P', 'C'
//	init -> caller   'I', 'X', 'E', 'U' and 'D' as on the sandbox's socket
//
// Init closes a session when its command has ended, and kills the command if the caller does.
// No path leads to either socket, so the instance's root cannot reach them.
const MsgSession = 'N'

// MsgPID has the leader's id in the instance, as a u32, for a caller that set Command.ReportPID.
const MsgPID = 'p'

// LaunchInstance as Spec.Launch: the shim of an instance supervises Spec.Command.
const LaunchInstance = "instance"

// Requests on the socket of an instance's shim.
const (
	// AskRun comes with an execution's directory. A Result follows when it has a verdict.
	AskRun = "run"
	// AskRelay may follow AskRun; see Spec.Relayed. It comes with a connection to the command's shim.
	AskRelay = "relay"
	// AskSession is answered with a ConnectReply and a session's socket.
	AskSession = "session"
	// AskWait gets no response. The connection ends with the shim.
	AskWait = "wait"
	// AskHold comes from the shim of a command in a second sandbox, and delays the instance's
	// stop until the connection ends. The response, at that stop, is SaidStopping and the reason.
	AskHold, SaidStopping = "hold", "stopping "
	// AskRenew is followed by the nanoseconds until the new deadline.
	AskRenew = "renew "
	// AskKill, which every shim obeys, ends the execution without a grace time. The reason follows it.
	AskKill = "kill "
)

// Command is a program that init starts after it has looked up the user. The fields that
// a session leaves empty are those of the instance's Command, and Env adds to its Env.
type Command struct {
	Args []string `json:"args,omitempty"`
	// Shell makes sh stand in for Args[0] if that is not installed.
	Shell bool     `json:"shell,omitempty"`
	Env   []string `json:"env,omitempty"`
	// Cwd, if relative, starts at the instance's, or at the user's home if it is InHome.
	Cwd string `json:"cwd,omitempty"`
	// User is USER or USER:GROUP, by name or number.
	User string `json:"user,omitempty"`
	// CheckUser keeps an instance from starting if it has no such user.
	CheckUser bool `json:"checkUser,omitempty"`
	// KeepGroups keeps the host's groups, which devices and mounts may need.
	KeepGroups bool `json:"keepGroups,omitempty"`
	// RootKeepsGroups does that only for root and the owner of bind mounts.
	RootKeepsGroups bool `json:"rootKeepsGroups,omitempty"`
	// OwnerGroups are those of the host that no other user keeps.
	OwnerGroups []uint32 `json:"ownerGroups,omitempty"`
	// Profile is always the instance's in a session.
	Profile Profile `json:"profile,omitzero"`
	// NoProfile exempts a session from it. That is for the daemon's own programs.
	NoProfile bool `json:"noProfile,omitempty"`
	// SudoUser is ignored. Entry.SudoUser has that user.
	SudoUser string `json:"sudoUser,omitempty"`
	// OOMScores are set by the shim, for an instance.
	OOMScores OOMScores `json:"oomScores,omitzero"`
	// Role is set by the shim, for the command of an instance.
	Role Role `json:"role,omitempty"`
	// KillRest ends the command's background processes with it.
	KillRest bool `json:"killRest,omitempty"`
	// ReportPID asks for MsgPID.
	ReportPID bool `json:"reportPid,omitempty"`
	// ConfirmExec sends that only if the program could be executed.
	ConfirmExec bool `json:"confirmExec,omitempty"`
	// Action, if set, is done instead of a program.
	Action string `json:"action,omitempty"`
}

// Role says where init puts a command in the process tree. Without one, the command is init's child.
type Role string

// The roles of an instance's commands.
const (
	// RoleMain is process 1 if Profile.ProcessOne is set.
	RoleMain Role = "main"
	// RoleExec never has process 1 as its parent.
	RoleExec Role = "exec"
)

// InHome reports whether a path is "~" or starts with "~/".
func InHome(name string) bool { return name == "~" || strings.HasPrefix(name, "~/") }

// Actions of a session.
const (
	ActionPause  = "pause"
	ActionResume = "resume"
	// ActionHold is ActionPause for only the commands that start from now on.
	ActionHold = "hold"
)

// Root is a writable root that the shim mounts before it starts the host command, which
// then is root of a user namespace with IDs. With Spec.Join and without Spec.Serve, that instance has mounted it.
type Root struct {
	Layer layer.Root `json:"layer"`
	IDs   userns.IDs `json:"ids"`
	// MountIDs are those of userns.MappedMount.
	MountIDs *userns.IDs `json:"mountIDs,omitempty"`
}

// ImageServerFlag among init's options has "runnerd-shim enter" mount a served image. Two descriptors
// follow it: the server's socket, and the path of /dev/fuse.
const ImageServerFlag = "--image-server"

// Entry tells "runnerd-shim enter" how to make an image the sandbox's root.
type Entry struct {
	// Image is where the image is mounted, and Mounts are made in it, in order.
	Image  string       `json:"image"`
	Mounts []EntryMount `json:"mounts"`
	// Scratch volumes are mounted before those.
	Scratch []Scratch `json:"scratch,omitempty"`
	// Dirs and Files are created in the image. A file without content is removed.
	Dirs  []string          `json:"dirs,omitempty"`
	Files map[string]string `json:"files,omitempty"`
	// SudoUser is created if the image lacks it, and gets sudo. It is empty for an instance
	// without one, and nil for other sandboxes.
	SudoUser *string `json:"sudoUser,omitempty"`
	// Lines are added to files that lack them.
	Lines map[string][]string `json:"lines,omitempty"`
	// Hosts are further lines of /etc/hosts, if Lines names it. They replace those of an earlier Entry.
	Hosts []string `json:"hosts,omitempty"`
	// Capabilities is the mask of those that the sandbox keeps.
	Capabilities uint64 `json:"capabilities,omitempty"`
	Filter       []byte `json:"filter"`
	// ReadOnly makes a writable image read-only after all that.
	ReadOnly bool `json:"readOnly,omitempty"`
	// SetID leaves no_new_privs unset, so that set-id programs and file capabilities work.
	SetID bool `json:"setID,omitempty"`
	// Nest lets init make a PID namespace for a main process.
	Nest *Nest `json:"nest,omitempty"`
}

// Nest has the paths in /proc that such a namespace's own /proc must protect too.
type Nest struct {
	ReadOnly []string `json:"readOnly,omitempty"`
	// Covered are mount points, which keep their mounts.
	Covered []string `json:"covered,omitempty"`
}

// EntryMount is a new tmpfs with the given options, or else what the host command has mounted at the same path.
type EntryMount struct {
	Path  string `json:"path"`
	Tmpfs string `json:"tmpfs,omitempty"`
}

// AnonymousFile returns a memory file with data, whose offset is at the start.
func AnonymousFile(name string, data []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create memory file %s: %w", name, err)
	}
	f := os.NewFile(uintptr(fd), name)
	if _, err := f.WriteAt(data, 0); err != nil {
		return nil, errors.Join(fmt.Errorf("fill memory file %s: %w", name, err), f.Close())
	}
	return f, nil
}

// JSONFile is AnonymousFile for a value, which ReadJSON reads back.
func JSONFile(name string, v any) (*os.File, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return AnonymousFile(name, b)
}

// ReadJSON decodes the file fd and closes it.
func ReadJSON(fd int, v any) error {
	f := os.NewFile(uintptr(fd), "json")
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// StartSession sends a session's first message.
func StartSession(session int, c *Command, input *Input, stdin, stdout, stderr int) error {
	f, err := JSONFile("command", c)
	if err != nil {
		return err
	}
	defer f.Close()
	return Send(session, InitConfig{Input: input, Files: []string{"command"}}.Encode(), stdin, stdout, stderr, int(f.Fd()))
}

// ErrRootNotMounted is also recognized in the output of a host command.
var ErrRootNotMounted = errors.New("the root was not mounted")
