package images

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/fleet/links"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// firstReportTimeout limits the list of a runner that connects. All runners send theirs to a new leader.
const firstReportTimeout = time.Minute

type imageStream = connect.ServerStreamForClient[skerryv1.WatchImagesResponse]

// Watcher feeds the runners' reports into the index, and passes their demands to the Supplier.
type Watcher struct {
	Index    *Index
	Supplier *Supplier
}

// Watch indexes a runner's images. The caller calls start when the link takes calls, and stop in any case.
func (w Watcher) Watch(ctx context.Context, l *links.Link) (start, stop func(), err error) {
	if !l.KnowsInstances() {
		return func() {}, func() {}, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	timeout := time.AfterFunc(firstReportTimeout, cancel)
	stream, first, err := openWatch(ctx, l)
	timeout.Stop()
	if err != nil && connect.CodeOf(err) != connect.CodeUnimplemented {
		cancel()
		return nil, nil, fmt.Errorf("watch images: %w", err)
	}
	loans := w.Supplier.Loans
	loans.connect(l, first.GetImages())
	w.Index.connect(l, first)
	var work sync.WaitGroup
	demands := first.GetDemands()
	start = func() {
		loans.wakeAll()
		if stream != nil {
			work.Go(func() { w.follow(ctx, l, stream, demands, &work) })
		}
	}
	return start, sync.OnceFunc(func() {
		cancel()
		w.Index.disconnect(l)
		loans.wakeAll()
		work.Wait()
		loans.disconnect(l)
		if stream != nil {
			_ = stream.Close()
		}
	}), nil
}

// openWatch returns no stream for a runner that is too old.
func openWatch(ctx context.Context, l *links.Link) (*imageStream, *skerryv1.WatchImagesResponse, error) {
	if !l.ReadsLayerTrees() {
		return nil, nil, nil
	}
	stream, err := l.ImageSupply.WatchImages(ctx, connect.NewRequest(&skerryv1.WatchImagesRequest{Loans: true}))
	if err != nil {
		return nil, nil, err
	}
	first, err := nextChange(stream)
	if err != nil {
		_ = stream.Close()
		return nil, nil, err
	}
	return stream, first, nil
}

// nextChange joins the messages of one revision.
func nextChange(stream *imageStream) (*skerryv1.WatchImagesResponse, error) {
	change := &skerryv1.WatchImagesResponse{}
	for change.Revision == 0 {
		if !stream.Receive() {
			return nil, cmp.Or(stream.Err(), io.ErrUnexpectedEOF)
		}
		m := stream.Msg()
		change.Images = append(change.Images, m.GetImages()...)
		change.Demands = append(change.Demands, m.GetDemands()...)
		change.Access, change.Revision = cmp.Or(m.GetAccess(), change.Access), m.GetRevision()
		m.Reset() // the stream keeps its last message
	}
	return change, nil
}

func (w Watcher) follow(ctx context.Context, l *links.Link, stream *imageStream, demands []*skerryv1.ImageDemand, work *sync.WaitGroup) {
	for {
		for _, d := range demands {
			work.Go(func() { w.Supplier.meet(ctx, l, d) })
		}
		change, err := nextChange(stream)
		if err != nil {
			break
		}
		w.Supplier.Loans.update(l, change.GetImages()) // first, because a start waits only for the index
		w.Index.update(l, change)
		w.Supplier.Loans.wakeBorrowers(change.GetImages())
		demands = change.GetDemands()
	}
	if ctx.Err() == nil {
		_ = l.Conn.Close() // the index would fall behind; the runner connects again
	}
}
