package process

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// output sends the events of one process.
type output struct {
	terminal bool
	// cursor is that of the log's next byte, and missing counts those that the runner no longer had.
	cursor, missing uint64

	mu   sync.Mutex
	send func(*streamResponse) error
}

func (o *output) event(e event) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.send(&streamResponse{e})
}

func (o *output) data(stream string, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	if o.terminal {
		stream = "pty"
	}
	return o.event(event{Data: map[string][]byte{stream: data}})
}

// stallLimit is how long a client may take to read one page.
const stallLimit = 30 * time.Second

type pageHandler = func(*skerryv1.FollowExecutionLogsResponse) error

// relay sends what follow reads from the cursor on. It does not follow while the client is stalled,
// or a background command whose handle nobody reads would block for ever.
func (o *output) relay(ctx context.Context, follow func(context.Context, pageHandler) (*skerryv1.Execution, error)) (*skerryv1.Execution, error) {
	stalled := errors.New("the client stalled")
	for {
		reading, leave := context.WithCancel(ctx)
		e, err := follow(reading, func(p *skerryv1.FollowExecutionLogsResponse) error {
			limit := time.AfterFunc(stallLimit, leave)
			err := o.page(p)
			if inTime := limit.Stop(); !inTime && err == nil {
				return stalled
			}
			return err
		})
		leave()
		if !errors.Is(err, stalled) {
			return e, err
		}
	}
}

func (o *output) page(p *skerryv1.FollowExecutionLogsResponse) error {
	for _, r := range p.Records {
		if err := o.skipTo(r.Cursor); err != nil {
			return err
		}
		o.cursor += uint64(len(r.Data))
		if err := o.data(r.Stream, r.Data); err != nil {
			return err
		}
	}
	return o.skipTo(p.NextCursor)
}

// skipTo marks the gap before cursor, if there is one.
func (o *output) skipTo(cursor uint64) error {
	gap := cursor - min(o.cursor, cursor)
	o.cursor += gap
	if gap == 0 {
		return nil
	}
	o.missing += gap
	return o.data("stderr", fmt.Appendf(nil, "\nskerry: %d bytes of output are missing here\n", gap))
}

// finish sends the end of a process, unless its output had a gap.
func (o *output) finish(e *skerryv1.Execution) error {
	last, err := end(e)
	if err != nil {
		return err
	}
	if o.missing > 0 {
		return protocol.Errorf(http.StatusInternalServerError, "the command ended with %s, but %d bytes of its output are missing, because the runner could not keep them (execution %s); "+
			"read large output while the command runs, or redirect it to a file", last.Status, o.missing, e.Id)
	}
	// The exception of the JavaScript SDK shows the error, and that of the Python SDK shows only stderr.
	if limit := protocol.LimitReached(e.Verdict); limit != "" {
		last.Error += ": " + limit
		if err := o.data("stderr", []byte("\nskerry: "+limit+"\n")); err != nil {
			return err
		}
	}
	return o.event(event{End: last})
}
