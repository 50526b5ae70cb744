package containers

import (
	"io"
	"net/http"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"skerry.internal/internal/adapter/docker/internal/files"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
)

// archive serves docker cp, in any state but paused.
func archive(b *box, w http.ResponseWriter, r *http.Request) error {
	i, upload := instance{b}, r.Method == http.MethodPut
	body, err := instanceio.NewSpool(r.Body) // first, because a client that cannot send gives up
	if err != nil {
		return err
	}
	defer body.Close()
	transfer := func(content io.Reader) error {
		r.Body = io.NopCloser(content)
		return files.ServeArchive(w, r, i.files())
	}
	serve := func() error {
		if now := b.get(); now.live() && !now.Ending {
			if err := (copies{b}).push(r.Context()); err != nil {
				return err
			}
		}
		if err := body.Send(r.Context(), transfer); err != nil || !upload {
			return err
		}
		if err := (copies{b}).pull(r.Context()); err != nil && !hasEnded(err) {
			b.warn("bind mounts not copied back", err)
			panic(http.ErrAbortHandler)
		}
		return nil
	}
	switch now := b.get(); {
	case now.Status == container.StatePaused:
		return now.notRunning()
	case now.live():
		if !now.Ending {
			if err := serve(); upload || problem.Of(err).GetReason() != problem.InstanceNotRunning {
				return err
			}
		}
		if _, err := b.awaitEnd(r.Context(), now); err != nil {
			return err
		}
	}
	b.busy.Lock()
	defer b.busy.Unlock()
	switch now := b.get(); {
	case now.removed:
		return missing(b.id)
	case now.live():
		return serve()
	}
	return i.whileHeld(r, serve)
}

// prepareRoot gives a container an instance on a runner that can read its files. It needs box.busy.
func prepareRoot(b *box, r *http.Request) error {
	switch now := b.get(); {
	case now.removed:
		return missing(b.id)
	case now.Instance == "":
		return instance{b}.whileHeld(r, func() error { return nil })
	case !now.live() && !b.t.copies.InLayer(b.id):
		return instance{b}.restore(forClient(b.ctx, r), forFiles)
	}
	return nil
}

func commit(b *box, w http.ResponseWriter, r *http.Request) error {
	b.busy.Lock()
	defer b.busy.Unlock()
	if err := prepareRoot(b, r); err != nil {
		return err
	}
	if b.t.copies.InLayer(b.id) {
		b.t.cfg.Warn("A commit includes the files of bind mounts, because an earlier release created the container")
	}
	now := b.get()
	id, err := b.t.cfg.Images.Commit(r, now.Instance, &now.Config)
	if err != nil {
		return err
	}
	b.event(events.ActionCommit, "imageID", id)
	return protocol.JSON(w, http.StatusCreated, container.CommitResponse{ID: id})
}
