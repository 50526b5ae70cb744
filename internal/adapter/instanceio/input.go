package instanceio

import (
	"context"
	"crypto/rand"
	"errors"
	"strconv"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const inputChunk = 256 << 10

// ErrInputClosed means that an execution takes no more input.
var ErrInputClosed = errors.New("the process's standard input is closed")

// Input appends to an execution's standard input. A repeated call writes nothing twice.
type Input struct {
	api     skerryv1connect.ExecutionServiceClient
	request *skerryv1.WriteInputRequest
}

// NewInput takes the number of bytes that the execution is known to have had.
func NewInput(api skerryv1connect.ExecutionServiceClient, execution string, offset uint64) Input {
	return Input{api, &skerryv1.WriteInputRequest{ExecutionId: execution, Offset: offset, Writer: rand.Text()}}
}

// Write returns when all data is accepted. last closes the input after it.
func (in Input) Write(ctx context.Context, data []byte, last bool) error {
	for q := in.request; ; {
		q.Data, q.Close = data[:min(len(data), inputChunk)], last && len(data) <= inputChunk
		res, err := Retry(ctx, func(bool) (*connect.Response[skerryv1.WriteInputResponse], error) {
			return in.api.WriteInput(ctx, connect.NewRequest(q))
		})
		if p := problem.Of(err); p.GetReason() == problem.InputConflict {
			if q.Offset, err = strconv.ParseUint(p.Expected, 10, 64); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		q.Offset, data = res.Msg.Accepted, data[res.Msg.Written:]
		if len(data) == 0 {
			return nil
		}
		if res.Msg.Closed {
			return ErrInputClosed
		}
	}
}
