package lease

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The files of an instance that may lease.
const (
	Dir = "/.skerry/lease"
	// These are relative to Dir. The size of HeldFile is the number of devices that the sandbox has.
	SocketFile = "socket"
	HeldFile   = "held"
	BinDir     = "bin"
	// Name is the program's, in BinDir.
	Name = "skerry-lease"
)

// Exit codes that are not the command's.
const (
	// CodeNoDevice is EX_TEMPFAIL. The proxy also exits with it if it does not reach its caller.
	CodeNoDevice = 75
	CodeFailed   = 125
	CodeKilled   = 128 + int(unix.SIGKILL)

	codeNotExecutable = 126
	codeNotFound      = 127
)

// MaxMessage limits each message, in bytes.
const MaxMessage = 64 << 10

const (
	keyBytes    = 16
	maxGroups   = 256
	maxRecorded = 512
	// unmappedID is how the kernel shows an id that a namespace lacks.
	unmappedID = 65534
)

// Stage says why a request is sent.
type Stage string

// The stages, in their order.
const (
	// Queue starts the lease, unless the key is known.
	Queue Stage = "queue"
	// Fetch comes from the proxy, and needs only the key. The response is Variables with the caller's connection.
	Fetch Stage = "fetch"
	// Verdict follows the command's end, and never starts one.
	Verdict Stage = "verdict"
)

// Request is the only message that the daemon reads from a connection.
type Request struct {
	Stage Stage  `json:"stage"`
	Key   string `json:"key"`
	Count uint32 `json:"count"`
	// TimeoutS is 0 for the runner's default.
	TimeoutS uint32 `json:"timeoutS"`
	// User is USER:GROUP, and Groups are the supplementary ones.
	User   string   `json:"user"`
	Groups []uint32 `json:"groups"`
	// Args are only for the record, and may be shortened.
	Args []string `json:"args"`
}

// ParseRequest reads an untrusted message.
func ParseRequest(message []byte) (q Request, err error) {
	if err := json.Unmarshal(message, &q); err != nil {
		return q, errors.New("the request is malformed")
	}
	switch key, err := hex.DecodeString(q.Key); {
	case err != nil || len(key) != keyBytes:
		return q, errors.New("the request has no valid key")
	case q.Stage == Fetch:
	case q.Stage != Queue && q.Stage != Verdict, q.Count == 0, q.User == "", len(q.Args) == 0:
		return q, errors.New("the request is incomplete")
	case len(q.Groups) > maxGroups || slices.ContainsFunc(q.Groups, isForeign):
		return q, fmt.Errorf("a request can have %d groups, with numbers below %d", maxGroups, unmappedID)
	}
	q.Args = shorten(q.Args)
	return q, nil
}

// shorten limits what an instance can add to the journal. Each argument counts one byte more than it has.
func shorten(args []string) []string {
	left := maxRecorded
	for i, arg := range args {
		if len(arg) >= left {
			return append(args[:i:i], strings.ToValidUTF8(arg[:left], "")+"...")
		}
		left -= len(arg) + 1
	}
	return args
}

// isForeign reports whether a group is the host's. Its number can differ between an instance's sandboxes.
func isForeign(gid uint32) bool { return gid >= unmappedID }

// Reply goes to the caller, and has one field set.
type Reply struct {
	// Waiting says what the lease waits for.
	Waiting string `json:"waiting,omitempty"`
	// With Ready, the proxy asks for the command. It sends Running before it starts that.
	Ready   bool `json:"ready,omitempty"`
	Running bool `json:"running,omitempty"`
	// Expired says that the lease has ended unused, so the caller needs a new key.
	Expired bool `json:"expired,omitempty"`
	End     *End `json:"end,omitempty"`
}

// End is how the caller exits.
type End struct {
	Code int `json:"code"`
	// Signal, unless it is 0, replaces Code.
	Signal int `json:"signal,omitempty"`
	// Text is for standard error.
	Text string `json:"text,omitempty"`
}

// Failure is the end of a lease that ran nothing.
func Failure(err error) *End { return &End{Code: CodeFailed, Text: err.Error()} }
