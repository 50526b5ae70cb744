package rpc

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/linux/layer"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// changesPerMessage keeps a message of the longest paths at about 1 MiB.
const changesPerMessage = 256

// contentCalls implements ContentService.
type contentCalls struct {
	submitter *submitter
	images    *imagestore.Store
}

// dataSender sends one message of a download.
type dataSender func([]byte) error

func (send dataSender) Write(data []byte) (int, error) {
	for part := range slices.Chunk(data, instanceChunk) {
		if err := send(part); err != nil {
			return 0, errors.Join(context.Canceled, err) // the client has left, as it may after an archive's index
		}
	}
	return len(data), nil
}

// from sends what produce writes, in large messages.
func (send dataSender) from(produce func(io.Writer) error) error {
	buffered := bufio.NewWriterSize(send, instanceChunk)
	if err := produce(buffered); err != nil {
		return err
	}
	return buffered.Flush()
}

// DownloadImage implements ContentService.
func (s contentCalls) DownloadImage(ctx context.Context, req *connect.Request[skerryv1.DownloadImageRequest], out *connect.ServerStream[skerryv1.DownloadImageResponse]) error {
	e, release := imagestore.NewExporter(s.images, req.Header().Get(skerryv1.HeaderAgent))
	defer release()
	send := dataSender(func(data []byte) error { return out.Send(&skerryv1.DownloadImageResponse{Data: data}) })
	return send.from(func(to io.Writer) error { return e.WriteImage(ctx, req.Msg.Image, to) })
}

func (s contentCalls) readRoot(ctx context.Context, h http.Header, id string, read func(imagestore.Exporter, *instancestate.Record) error) error {
	x, err := s.submitter.instance(h, id)
	if err != nil {
		return err
	}
	if err := s.submitter.checkInstanceAccess(h, x); err != nil {
		return err
	}
	e, release := imagestore.NewExporter(s.images, h.Get(skerryv1.HeaderAgent))
	defer release()
	return instances.ReadRoot(ctx, x, func(r *instancestate.Record) error { return read(e, r) })
}

// DownloadInstanceRoot implements ContentService.
func (s contentCalls) DownloadInstanceRoot(ctx context.Context, req *connect.Request[skerryv1.DownloadInstanceRootRequest], out *connect.ServerStream[skerryv1.DownloadInstanceRootResponse]) error {
	send := dataSender(func(data []byte) error { return out.Send(&skerryv1.DownloadInstanceRootResponse{Data: data}) })
	return send.from(func(to io.Writer) error {
		return s.readRoot(ctx, req.Header(), req.Msg.InstanceId, func(e imagestore.Exporter, r *instancestate.Record) error {
			return e.WriteRoot(ctx, r.ImageID(), r.Root(), to)
		})
	})
}

// ListInstanceChanges implements ContentService.
func (s contentCalls) ListInstanceChanges(ctx context.Context, req *connect.Request[skerryv1.ListInstanceChangesRequest], out *connect.ServerStream[skerryv1.ListInstanceChangesResponse]) error {
	page := &skerryv1.ListInstanceChangesResponse{}
	add := func(c layer.Change) error {
		page.Changes = append(page.Changes, &skerryv1.InstanceChange{Path: strings.ToValidUTF8(c.Path, "\uFFFD"), Kind: c.Kind})
		if len(page.Changes) < changesPerMessage {
			return nil
		}
		defer page.Reset()
		return out.Send(page)
	}
	err := s.readRoot(ctx, req.Header(), req.Msg.InstanceId, func(e imagestore.Exporter, r *instancestate.Record) error {
		return e.Changes(ctx, r.ImageID(), r.Status.ImageId, r.Root(), add)
	})
	if err != nil {
		return err
	}
	return out.Send(page)
}

// ListInstanceProcesses implements ContentService. Arguments can contain the secrets of the network policy.
func (s contentCalls) ListInstanceProcesses(ctx context.Context, req *connect.Request[skerryv1.ListInstanceProcessesRequest]) (*connect.Response[skerryv1.ListInstanceProcessesResponse], error) {
	sub := s.submitter
	x, err := sub.instance(req.Header(), req.Msg.InstanceId)
	if err != nil {
		return nil, err
	}
	if err := sub.checkInstanceAccess(req.Header(), x); err != nil {
		return nil, err
	}
	list, err := instances.Processes(ctx, x)
	host, _ := sub.engine.Capacity()
	memory := cmp.Or(x.Record().Launch.Instance.Sandbox.Limits.Memory, host.Memory)
	return answer(&skerryv1.ListInstanceProcessesResponse{Processes: list, MemoryLimitBytes: uint64(memory)}, err)
}
