package streams

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Output writes one execution's log to a client.
type Output struct {
	To io.Writer
	// Raw leaves out the frames, as for a terminal.
	Raw            bool
	Stdout, Stderr bool
	// Cursor is that of the log's next byte. Missing counts those that the runner no longer had.
	Cursor, Missing uint64
	// Lines, if set, selects and formats the output as docker logs does.
	Lines *Lines
}

// Send writes one frame, if the client wants its stream.
func (o *Output) Send(stream stdcopy.StdType, data []byte) error {
	if len(data) == 0 || !o.wants(stream) {
		return nil
	}
	if !o.Raw {
		data = append(binary.BigEndian.AppendUint32([]byte{byte(stream), 0, 0, 0}, uint32(len(data))), data...)
	}
	_, err := o.To.Write(data)
	return err
}

func (o *Output) wants(stream stdcopy.StdType) bool {
	return (stream != stdcopy.Stdout || o.Stdout) && (stream != stdcopy.Stderr || o.Stderr)
}

// Fail ends the output with an error, unless that is nil. Docker's CLI then fails too.
func (o *Output) Fail(err error) {
	if err != nil {
		_ = o.Send(stdcopy.Systemerr, []byte("skerry: "+protocol.Message(err)+"\n")) // the client has gone
	}
}

// Incomplete returns an error if output was missing.
func (o *Output) Incomplete() error {
	if o.Missing == 0 {
		return nil
	}
	return fmt.Errorf("%d bytes of output are missing, because the runner could not keep them; write large output to a file", o.Missing)
}

// Follow returns the execution when it has ended and its output is written.
func (o *Output) Follow(ctx context.Context, api *client.Client, execution string) (*skerryv1.Execution, error) {
	return instanceio.Follow(ctx, api.Executions, execution, o.Cursor,
		func(page *skerryv1.FollowExecutionLogsResponse) error { return o.page(page.Records, page.NextCursor) })
}

// End returns the cursor after the output that an execution has now.
func End(ctx context.Context, api *client.Client, execution string) (uint64, error) {
	page, err := protocol.Call(ctx, api.Executions.ReadExecutionLogs, &skerryv1.ReadExecutionLogsRequest{ExecutionId: execution, TailBytes: new(uint32(0))})
	return page.GetNextCursor(), err
}

// Replay writes the output that an execution has now.
func (o *Output) Replay(ctx context.Context, api *client.Client, execution string) error {
	end, err := End(ctx, api, execution)
	for o.Cursor = 0; err == nil && o.Cursor < end; {
		var page *skerryv1.ReadExecutionLogsResponse
		page, err = protocol.Call(ctx, api.Executions.ReadExecutionLogs, &skerryv1.ReadExecutionLogsRequest{ExecutionId: execution, Cursor: o.Cursor, MaxBytes: 1 << 20})
		if err == nil {
			err = o.page(page.Records, max(page.NextCursor, o.Cursor+1))
		}
	}
	return err
}

func (o *Output) page(log []*skerryv1.LogRecord, next uint64) error {
	for _, r := range log {
		if err := o.skipTo(r.Cursor, r.Time.AsTime()); err != nil {
			return err
		}
		o.Cursor += uint64(len(r.Data))
		stream := stdcopy.Stdout
		if r.Stream == "stderr" {
			stream = stdcopy.Stderr
		}
		if err := o.write(piece{stream, r.Data}, r.Time.AsTime()); err != nil {
			return err
		}
	}
	return o.skipTo(next, time.Now())
}

func (o *Output) skipTo(cursor uint64, at time.Time) error {
	if cursor <= o.Cursor {
		return nil
	}
	gap := cursor - o.Cursor
	o.Cursor, o.Missing = cursor, o.Missing+gap
	stream := stdcopy.Stderr
	if !o.Stderr {
		stream = stdcopy.Stdout
	}
	return o.write(piece{stream, fmt.Appendf(nil, "\nskerry: %d bytes of output are missing here\n", gap)}, at)
}

func (o *Output) write(p piece, at time.Time) error {
	if o.Lines == nil {
		return o.Send(p.stream, p.data)
	}
	return o.sendAll(o.Lines.add(p, at))
}

func (o *Output) sendAll(pieces []piece) error {
	for _, p := range pieces {
		if err := o.Send(p.stream, p.data); err != nil {
			return err
		}
	}
	return nil
}

// FlushTail writes the last lines. Later ones are written as they come.
func (o *Output) FlushTail() error {
	o.Lines.Tail = -1
	return o.sendAll(o.Lines.last)
}
