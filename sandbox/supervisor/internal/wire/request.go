package wire

import (
	"encoding/binary"
	"fmt"
	"strings"
	"time"
)

// WarmDir stands for a directory that is told on standard input.
const WarmDir = "-"

// Assignment turns a prepared sandbox into an execution. On the socket that is its
// standard input, the shim sends MsgReady, reads the assignment, renames its
// directory to the execution's and sends MsgGo.
//
// The rename decides whether the command runs. It fails if another shim or Attach has
// put a file into the execution's directory, so nothing runs twice (I3).
type Assignment struct {
	Dir     string        `json:"dir"`
	Process Process       `json:"process"`
	Timeout time.Duration `json:"timeout"`
	Quota   *Quota        `json:"quota"`
}

// The shim's socket: SOCK_SEQPACKET, one request and one answer a connection.
const (
	AskStatus = "status"
	AskCancel = "cancel"
	AskAbort  = "abort"
	SaidOK    = "ok"
	SaidBegun = "begun"
)

// AskSocket is followed by an index in sandboxnet.Router.Sockets. The response carries that socket, if there is one.
const AskSocket = "socket "

// Requests of interactive executions on the shim's socket. "resize ROWS COLS"
// and "connect PORT" are text; input is
//
//	"input " OFFSET(u64, little endian) CLOSE(u8) LENGTH(u8) WRITER DATA
const (
	AskInput   = "input "
	AskResize  = "resize "
	AskConnect = "connect "

	inputHeader = len(AskInput) + 8 + 1 + 1
	// MaxInputChunk bounds the data of one request to the shim.
	MaxInputChunk = 32 << 10
	// InputBuffer bounds what the shim holds of input that was not taken yet.
	InputBuffer = 64 << 10
	// MaxWriter bounds the name of a writer in bytes.
	MaxWriter       = 64
	MaxInputRequest = inputHeader + MaxWriter + MaxInputChunk
)

// What a shim may have against a request.
const (
	RefusedGap            = "gap"
	RefusedConflict       = "conflict"
	RefusedNotInteractive = "not interactive"
	RefusedNoTerminal     = "no terminal"
	RefusedNotRunning     = "not running"
	RefusedBusy           = "busy"
	RefusedMalformed      = "malformed"
	RefusedGateway        = "gateway"
)

type InputRequest struct {
	Writer string
	Offset uint64
	Data   []byte
	Close  bool
}

func (q InputRequest) Encode() []byte {
	b := make([]byte, 0, inputHeader+len(q.Writer)+len(q.Data))
	b = append(b, AskInput...)
	b = binary.LittleEndian.AppendUint64(b, q.Offset)
	flag := byte(0)
	if q.Close {
		flag = 1
	}
	b = append(b, flag, byte(len(q.Writer)))
	b = append(b, q.Writer...)
	return append(b, q.Data...)
}

func ParseInputRequest(b []byte) (q InputRequest, ok bool) {
	if len(b) < inputHeader {
		return q, false
	}
	q.Offset = binary.LittleEndian.Uint64(b[len(AskInput):])
	q.Close = b[inputHeader-2] == 1
	name := int(b[inputHeader-1])
	b = b[inputHeader:]
	if name > len(b) || name > MaxWriter || len(b)-name > MaxInputChunk {
		return q, false
	}
	q.Writer, q.Data = string(b[:name]), b[name:]
	return q, true
}

// InputAnswer is the state after a request, and what was wrong with it.
type InputAnswer struct {
	Accepted uint64 `json:"accepted"`
	Written  int    `json:"written"`
	Closed   bool   `json:"closed,omitempty"`
	Refusal  string `json:"refusal,omitempty"`
}

func ParseResize(b []byte) (w WindowSize, ok bool) {
	_, err := fmt.Sscanf(strings.TrimPrefix(string(b), AskResize), "%d %d", &w.Rows, &w.Cols)
	return w, err == nil && w.validate() == nil
}

func ResizeRequest(w WindowSize) (string, error) {
	return fmt.Sprintf("%s%d %d", AskResize, w.Rows, w.Cols), w.validate()
}

// ConnectReply is the shim's answer to "connect PORT"; a socket comes with it
// unless there is a refusal or an error number.
type ConnectReply struct {
	Refusal string `json:"refusal,omitempty"`
	Errno   int    `json:"errno,omitempty"`
}
