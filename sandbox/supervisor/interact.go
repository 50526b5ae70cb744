package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// What a running execution may answer to input, to a new size and to a request
// for a connection.
var (
	ErrNotInteractive = errors.New("the execution takes no input")
	ErrNoTerminal     = errors.New("the execution has no terminal")
	ErrNotRunning     = errors.New("the execution does not run")
	ErrBusy           = errors.New("too many attempts to connect at once")
	// ErrGatewayPort: the port is the sandbox's own way out (Spec.Forward), which is
	// for its command alone.
	ErrGatewayPort = errors.New("the port is the sandbox's proxy")
)

// InputOffsetError refuses input that does not follow what was taken before:
// bytes are missing, or somebody else wrote meanwhile.
type InputOffsetError struct {
	// Accepted is the offset at which the input goes on.
	Accepted uint64
	// Gap tells missing bytes from a conflict of two writers.
	Gap bool
}

// Error implements error.
func (e *InputOffsetError) Error() string {
	if e.Gap {
		return fmt.Sprintf("input before this offset is missing; it continues at %d", e.Accepted)
	}
	return fmt.Sprintf("another writer was first; the input continues at %d", e.Accepted)
}

// InputChunk is input for an interactive execution.
type InputChunk struct {
	// Writer names who writes, in at most MaxWriter bytes: the same offset again
	// from the same writer is a repetition, from another one a conflict.
	Writer string
	// Offset of the first byte of Data: how many bytes were accepted before.
	Offset uint64
	// Data of at most MaxInputChunk bytes.
	Data []byte
	// Close says that nothing follows Data. It hangs up a terminal.
	Close bool
}

// InputState is the state of the input after a chunk.
type InputState struct {
	// Accepted counts all bytes, of all writers.
	Accepted uint64
	// Written is how many of the chunk's bytes are among them, from the first.
	// Fewer than all: go on with the rest, at offset Accepted.
	Written int
	// Closed: no more input is taken, because it was closed, the command closed
	// its side or has ended.
	Closed bool
}

// lookAgain is the pause before a shim that doesn't listen is asked again.
const lookAgain = 20 * time.Millisecond

// WriteInput hands over a chunk. It waits some seconds for room when a command
// does not read, and answers with what it could hand over. To repeat a chunk, at
// the same offset, is harmless; it is what to do after any other error.
func (h *Handle) WriteInput(ctx context.Context, c InputChunk) (InputState, error) {
	request := string(wire.InputRequest{Writer: c.Writer, Offset: c.Offset, Data: c.Data, Close: c.Close}.Encode())
	var a wire.InputAnswer
	exit, err := h.askRunning(ctx, request, &a)
	switch {
	case err != nil:
		return InputState{}, fmt.Errorf("write input: %w", err)
	case exit != nil:
		return InputState{Accepted: exit.InputBytes, Closed: true}, nil
	case a.Refusal == wire.RefusedGap || a.Refusal == wire.RefusedConflict:
		return InputState{}, &InputOffsetError{Accepted: a.Accepted, Gap: a.Refusal == wire.RefusedGap}
	}
	return InputState{a.Accepted, a.Written, a.Closed}, refusal(a.Refusal)
}

// Resize sets the size of the execution's terminal.
func (h *Handle) Resize(ctx context.Context, w WindowSize) error {
	request, err := wire.ResizeRequest(w)
	if err != nil {
		return err
	}
	var a wire.ConnectReply
	exit, err := h.askRunning(ctx, request, &a)
	if err != nil {
		return fmt.Errorf("resize terminal: %w", err)
	}
	if exit != nil {
		return ErrNotRunning
	}
	return refusal(a.Refusal)
}

// askRunning puts a request to a shim, waiting for one that is about to start
// or to end. It gives the verdict instead when the execution has ended.
func (h *Handle) askRunning(ctx context.Context, request string, answer any) (*Exit, error) {
	for {
		b, err := h.ask(ctx, request)
		if err == nil {
			return nil, json.Unmarshal(b, answer)
		}
		if !shimAbsent(err) {
			return nil, err
		}
		exit, done, err := ReadExit(h.dir)
		if err != nil {
			return nil, err
		}
		if done {
			return &exit, nil
		}
		if err := execdir.Pause(ctx, lookAgain); err != nil {
			return nil, err
		}
	}
}

func refusal(text string) error {
	switch text {
	case "":
		return nil
	case wire.RefusedNotInteractive:
		return ErrNotInteractive
	case wire.RefusedNoTerminal:
		return ErrNoTerminal
	case wire.RefusedNotRunning:
		return ErrNotRunning
	case wire.RefusedBusy:
		return ErrBusy
	case wire.RefusedGateway:
		return ErrGatewayPort
	}
	return fmt.Errorf("the shim refused: %s", text)
}

// Connect gives a connection to a port of the sandbox's loopback, on which
// whatever listens there may say anything. Where nothing listens the error is
// ECONNREFUSED. The caller closes it.
func (h *Handle) Connect(ctx context.Context, port uint16) (*os.File, error) {
	const tries = 4
	var f *os.File
	var err error
	for range tries {
		if f, err = h.connect(ctx, port); !cutOff(err) {
			break
		}
	}
	if errors.Is(err, fs.ErrNotExist) || cutOff(err) { // no shim yet, or none any more
		err = ErrNotRunning
	}
	if err != nil {
		return nil, fmt.Errorf("connect to port %d of the sandbox: %w", port, err)
	}
	return f, nil
}

func (h *Handle) connect(ctx context.Context, port uint16) (*os.File, error) {
	answer, fd, err := h.askForFile(ctx, wire.AskConnect+strconv.Itoa(int(port)))
	if errors.Is(err, unix.ECONNREFUSED) { // by the shim's socket, not by the port
		return nil, ErrNotRunning
	}
	if err != nil {
		return nil, err
	}
	return takeConnection(answer, fd)
}

func takeConnection(msg []byte, fd int) (*os.File, error) {
	var a wire.ConnectReply
	err := json.Unmarshal(msg, &a)
	if err == nil {
		err = refusal(a.Refusal)
	}
	if err == nil && a.Errno != 0 {
		err = syscall.Errno(a.Errno)
	}
	if err == nil && fd < 0 {
		err = errNoAnswer
	}
	if err != nil {
		if fd >= 0 {
			unix.Close(fd)
		}
		return nil, err
	}
	return os.NewFile(uintptr(fd), "forward"), nil
}
