package protocol

import (
	"context"
	"io"
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
)

// Receive visits the messages of a call that only reads. It repeats the call during an outage, until the first one has come.
func Receive[Req, Res any](ctx context.Context, method func(context.Context, *connect.Request[Req]) (*connect.ServerStreamForClient[Res], error), req *Req, visit func(*Res) error) error {
	var late error
	_, err := instanceio.Retry(ctx, func(bool) (begun bool, _ error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := method(ctx, connect.NewRequest(req))
		if err != nil {
			return false, err
		}
		for err == nil && stream.Receive() {
			begun = true
			err = visit(stream.Msg())
		}
		if err == nil {
			err = stream.Err()
		}
		cancel() // Close would read the rest
		_ = stream.Close()
		if begun {
			late = err
			return true, nil
		}
		return false, err
	})
	if err != nil {
		return ExplainUnknownCall(err)
	}
	return late
}

// ExplainUnknownCall rewords the response of a coordinator that lacks a call.
func ExplainUnknownCall(err error) error {
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return Errorf(http.StatusNotImplemented, "the coordinator is too old for this command; ask an admin to upgrade the cluster")
	}
	return err
}

// ServeArchive responds with the tar archive that produce writes. If that fails after the response has
// begun, it breaks the connection, and the client has not got the archive's end.
func (c *Cluster) ServeArchive(w http.ResponseWriter, r *http.Request, produce func(io.Writer) error) error {
	w.Header().Set("Content-Type", "application/x-tar")
	out := &withholder{to: w}
	err := produce(out)
	if err == nil {
		_, _ = w.Write(out.held) // the client has gone
		return nil
	}
	if !out.begun {
		return err
	}
	if r.Context().Err() == nil {
		c.Log.Warn("an archive was cut off", "request", r.URL.Path, "err", Message(err))
	}
	panic(http.ErrAbortHandler)
}

// withheldBytes is more than the end of a tar archive, and no multiple of its blocks.
const withheldBytes = 64<<10 + 1

// withholder passes on all but the last withheldBytes.
type withholder struct {
	to    io.Writer
	held  []byte
	begun bool
}

func (h *withholder) Write(data []byte) (int, error) {
	h.held = append(h.held, data...)
	ready := len(h.held) - withheldBytes
	if ready < withheldBytes {
		return len(data), nil
	}
	h.begun = true
	_, err := h.to.Write(h.held[:ready])
	h.held = append(h.held[:0], h.held[ready:]...)
	return len(data), err
}
