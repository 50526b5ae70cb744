package wire

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/exitcause"
)

// The control socket is a SOCK_SEQPACKET pair between shim and init, or a
// connection that init made (see LaunchConnect). The shim
// learns the senders' host pids from the kernel (SCM_CREDENTIALS).
//
//	shim -> init    config (text) and 'S' secrets, sent before init exists; 'T' terminate, 'K' kill all, 'P' hang up, 'C' connect
//	init -> shim    'H' hello; 'X' start failed; 'E' leader ended; 'U' usage, the last; 'I' input, 'D' connected
//	leader -> shim  'R' ready, before it executes the command; answered by 'G' go
//
// The leader waits for 'G' so that it is in its control groups, and its
// identity on disk, before the first instruction of the command.
const (
	MsgTerm   = 'T'
	MsgKill   = 'K'
	MsgGo     = 'G'
	MsgHello  = 'H'
	MsgReady  = 'R'
	MsgFail   = 'X'
	MsgEnd    = 'E'
	MsgUsage  = 'U'
	MsgSecret = 'S'
	// Of interactive executions and connections.
	MsgStdin     = 'I' // init -> shim, with the shim's end of the input
	MsgHangUp    = 'P' // shim -> init
	MsgConnect   = 'C'
	MsgConnected = 'D'
	MsgLeftovers = 'L' // init -> shim, how many processes outlived the drain time
	MsgTermMain  = 'M' // shim -> init, instead of MsgTerm; see Spec.MainFirst
	MsgKillOne   = 'O' // shim -> an instance's init, with the id of a process
	MsgTooMany   = 'Q' // init -> shim, it killed the command; see Spec.SharedProcs
)

const (
	ControlName   = "control"
	MaxControlMsg = 4096
)

// EncodeKillOne gives MsgKillOne.
func EncodeKillOne(pid int) []byte {
	return binary.LittleEndian.AppendUint32([]byte{MsgKillOne}, uint32(pid))
}

// LeaderEnd is the payload of MsgEnd.
type LeaderEnd struct {
	Status syscall.WaitStatus
	MaxRSS int64 // bytes
}

func (l LeaderEnd) Encode() []byte {
	b := append(make([]byte, 0, 16), MsgEnd)
	b = binary.LittleEndian.AppendUint32(b, uint32(l.Status))
	return binary.LittleEndian.AppendUint64(b, uint64(l.MaxRSS))
}

func ParseLeaderEnd(b []byte) (LeaderEnd, bool) {
	if len(b) != 13 {
		return LeaderEnd{}, false
	}
	return LeaderEnd{
		Status: syscall.WaitStatus(binary.LittleEndian.Uint32(b[1:])),
		MaxRSS: int64(binary.LittleEndian.Uint64(b[5:])),
	}, true
}

// StartFailure is the payload of MsgFail: what failed, and why.
type StartFailure struct {
	Errno syscall.Errno
	What  string
	// Cause is set for a refusal, which has no Errno. It follows the text, after a NUL.
	Cause exitcause.Cause
	// Unknown, if set, is sent between the text and the cause, as two quoted names after a NUL.
	Unknown exitcause.UnknownAccount
}

// ExitCause serves exitcause.Of.
func (f StartFailure) ExitCause() exitcause.Cause { return cmp.Or(f.Cause, exitcause.Other) }

func (f StartFailure) Error() string {
	if f.Errno == 0 {
		return f.What
	}
	return f.What + ": " + f.Errno.Error()
}

func (f StartFailure) Encode() []byte {
	b := append(make([]byte, 0, 64), MsgFail)
	b = binary.LittleEndian.AppendUint32(b, uint32(f.Errno))
	var tail []byte
	if f.Unknown != (exitcause.UnknownAccount{}) {
		tail = fmt.Appendf(tail, "\x00%.64q %.64q", f.Unknown.User, f.Unknown.Group)
	}
	if f.Cause != "" {
		tail = fmt.Appendf(tail, "\x00%s", f.Cause)
	}
	b = append(b, f.What[:min(len(f.What), MaxControlMsg-8-len(tail))]...)
	return append(b, tail...)
}

func ParseStartFailure(b []byte) (StartFailure, bool) {
	if len(b) < 5 {
		return StartFailure{}, false
	}
	f := StartFailure{Errno: syscall.Errno(binary.LittleEndian.Uint32(b[1:])), What: string(b[5:])}
	if f.Errno != 0 {
		return f, true
	}
	if i := strings.LastIndexByte(f.What, 0); i >= 0 {
		f.What, f.Cause = f.What[:i], exitcause.Cause(f.What[i+1:])
	} else {
		f.Cause, _ = exitcause.OfReleased(string(KindStartFailed), f.What)
	}
	if text, names, ok := strings.Cut(f.What, "\x00"); ok {
		var unknown exitcause.UnknownAccount
		if _, err := fmt.Sscanf(names, "%q %q", &unknown.User, &unknown.Group); err == nil {
			f.What, f.Unknown = text, unknown
		}
	}
	return f, true
}

// SetupLimit bounds what comes before the command: a sandbox that can't be set
// up in this time (a hung network file system) never will be.
const SetupLimit = 60 * time.Second

// KillPatience is how long init may take to kill the rest and to reap it.
const KillPatience = 2 * time.Second

// OOMScores has the oom_score_adj of commands, and of an instance's init.
type OOMScores struct {
	Command int `json:"command"`
	Init    int `json:"init"`
}

// DefaultOOMScores are for work that has requested no memory.
var DefaultOOMScores = OOMScores{Command: 1000, Init: 500}

// JoinedFlag is init's first argument if bubblewrap relies on Spec.Join for its
// network namespace. A shim that would ignore Join rejects it.
const JoinedFlag = "--joined"

// ScopedFlag precedes init's other arguments to apply Spec.ScopeSockets to all of its threads.
const ScopedFlag = "--scoped"

// EncodeUsage gives the payload of MsgUsage.
func EncodeUsage(u Usage) []byte {
	b := append(make([]byte, 0, 48), MsgUsage)
	for _, v := range []int64{u.UserMicros, u.SystemMicros, u.MaxRSSBytes, u.ReadBytes, u.WrittenBytes} {
		b = binary.LittleEndian.AppendUint64(b, uint64(v))
	}
	return b
}

func ParseUsage(b []byte) (Usage, bool) {
	var u Usage
	fields := []*int64{&u.UserMicros, &u.SystemMicros, &u.MaxRSSBytes, &u.ReadBytes, &u.WrittenBytes}
	if len(b) != 1+8*len(fields) {
		return u, false
	}
	for i, f := range fields {
		*f = int64(binary.LittleEndian.Uint64(b[1+8*i:]))
	}
	return u, true
}

// EncodeSecret gives {'S', 'E' or 'F', u16 length of the name, name, value}.
func EncodeSecret(s Secret, value []byte) []byte {
	kind := byte('E')
	if s.File != "" {
		kind = 'F'
	}
	name := SecretName(s)
	b := append(make([]byte, 0, 4+len(name)+len(value)), MsgSecret, kind)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(name)))
	b = append(b, name...)
	return append(b, value...)
}

// Ports of the sandbox's loopback are reached by way of init, which is inside
// its network name space: it connects and hands the connection out.
//
//	shim -> init  'C' id(u32) port(u16)
//	init -> shim  'D' id(u32) errno(u32), with the socket if errno is 0
const (
	// ConnectLimit bounds one attempt to connect; a listener on loopback whose
	// queue isn't full takes microseconds.
	ConnectLimit = 3 * time.Second
	// MaxConnects bounds the attempts at once.
	MaxConnects = 64
)

type ConnectRequest struct {
	ID   uint32
	Port uint16
}

func (q ConnectRequest) Encode() []byte {
	b := binary.LittleEndian.AppendUint32([]byte{MsgConnect}, q.ID)
	return binary.LittleEndian.AppendUint16(b, q.Port)
}

func ParseConnectRequest(b []byte) (q ConnectRequest, ok bool) {
	if len(b) != 7 {
		return q, false
	}
	return ConnectRequest{binary.LittleEndian.Uint32(b[1:]), binary.LittleEndian.Uint16(b[5:])}, true
}

type ConnectAnswer struct {
	ID    uint32
	Errno syscall.Errno
}

func (a ConnectAnswer) Encode() []byte {
	b := binary.LittleEndian.AppendUint32([]byte{MsgConnected}, a.ID)
	return binary.LittleEndian.AppendUint32(b, uint32(a.Errno))
}

func ParseConnectAnswer(b []byte) (a ConnectAnswer, ok bool) {
	if len(b) != 9 {
		return a, false
	}
	return ConnectAnswer{binary.LittleEndian.Uint32(b[1:]), syscall.Errno(binary.LittleEndian.Uint32(b[5:]))}, true
}

// Send sends a message, and the given descriptors with it.
func Send(fd int, msg []byte, files ...int) error {
	var rights []byte
	if len(files) > 0 {
		rights = unix.UnixRights(files...)
	}
	for {
		if err := unix.Sendmsg(fd, msg, rights, nil, unix.MSG_NOSIGNAL); err == nil {
			return nil
		} else if err != unix.EINTR {
			return fmt.Errorf("write control: %w", err)
		}
	}
}

// Receive reads one message, its sender's host pid (with SO_PASSCRED) and its first
// descriptor, or -1. The caller closes that descriptor; Receive closes any others.
// A zero length means that every holder of the other end is gone.
func Receive(fd int, buf []byte, flags int) (n, pid, file int, err error) {
	oob := make([]byte, 64)
	n, oobn, _, _, err := unix.Recvmsg(fd, buf, oob, flags|unix.MSG_CMSG_CLOEXEC)
	if err == unix.EINTR {
		return Receive(fd, buf, flags)
	}
	if err != nil || n == 0 {
		return 0, 0, -1, err
	}
	file = -1
	msgs, err := unix.ParseSocketControlMessage(oob[:oobn])
	for i := range msgs {
		if cred, err := unix.ParseUnixCredentials(&msgs[i]); err == nil {
			pid = int(cred.Pid)
		}
		fds, _ := unix.ParseUnixRights(&msgs[i]) // none in a message of another type
		for _, fd := range fds {
			if file < 0 {
				file = fd
			} else {
				unix.Close(fd)
			}
		}
	}
	return n, pid, file, err
}

// Dial connects a new socket of the given type to a path.
func Dial(path string, socketType int) (int, error) {
	fd, err := unix.Socket(unix.AF_UNIX, socketType|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	if err := unix.Connect(fd, &unix.SockaddrUnix{Name: path}); err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// MsgNetlink follows MsgHello if InitConfig.Link is set. It carries a routing socket of the sandbox.
const MsgNetlink = '#'
