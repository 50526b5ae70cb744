package containers

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/pstable"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// rootOf returns the instance that has a container's files. It creates one for a container that never ran.
func rootOf(b *box, r *http.Request) (string, error) {
	b.busy.Lock()
	defer b.busy.Unlock()
	err := prepareRoot(b, r)
	return b.get().Instance, err
}

// layerSize returns the disk space of a container's changes, or 0 if its runner does not report that.
func layerSize(ctx context.Context, b *box) uint64 {
	id := b.get().Instance
	if id == "" {
		return 0
	}
	res, _ := protocol.Call(ctx, b.t.cfg.API.Instances.GetInstance, &skerryv1.GetInstanceRequest{InstanceId: id})
	return res.GetInstance().GetDiskBytes()
}

func export(b *box, w http.ResponseWriter, r *http.Request) error {
	id, err := rootOf(b, r)
	if err != nil {
		return err
	}
	err = b.t.cfg.ServeArchive(w, r, func(to io.Writer) error {
		err := protocol.Receive(r.Context(), b.t.cfg.API.Contents.DownloadInstanceRoot, &skerryv1.DownloadInstanceRootRequest{InstanceId: id}, func(part *skerryv1.DownloadInstanceRootResponse) error {
			_, err := to.Write(part.Data)
			return err
		})
		if r.Context().Err() != nil { // a client that leaves is no outage
			return err
		}
		return faults{b}.blame(err)
	})
	if err == nil {
		b.event(events.ActionExport)
	}
	return err
}

var changeKinds = map[string]container.ChangeType{"added": container.ChangeAdd, "modified": container.ChangeModify, "deleted": container.ChangeDelete}

// diff responds with null if nothing has changed, as Docker does.
func diff(b *box, w http.ResponseWriter, r *http.Request) error {
	var changes []container.FilesystemChange
	if !b.get().Requested {
		return protocol.JSON(w, http.StatusOK, changes)
	}
	id, err := rootOf(b, r)
	if err != nil {
		return err
	}
	err = protocol.Receive(r.Context(), b.t.cfg.API.Contents.ListInstanceChanges, &skerryv1.ListInstanceChangesRequest{InstanceId: id}, func(page *skerryv1.ListInstanceChangesResponse) error {
		for _, c := range page.Changes {
			changes = append(changes, container.FilesystemChange{Path: c.Path, Kind: changeKinds[c.Kind]})
		}
		return nil
	})
	if err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, changes)
}

func top(b *box, w http.ResponseWriter, r *http.Request) error {
	format, err := pstable.Parse(r.URL.Query().Get("ps_args"))
	if err != nil {
		return err
	}
	now := b.get()
	if !now.live() {
		return now.notRunning()
	}
	list, err := protocol.Call(r.Context(), b.t.cfg.API.Contents.ListInstanceProcesses, &skerryv1.ListInstanceProcessesRequest{InstanceId: now.Instance})
	if err != nil {
		return protocol.ExplainUnknownCall(err)
	}
	b.event(events.ActionTop)
	return protocol.JSON(w, http.StatusOK, format.Table(list, time.Now()))
}
