package containers

import (
	"cmp"
	"errors"

	"skerry.internal/internal/adapter/docker/internal/files"
	"skerry.internal/internal/adapter/docker/internal/protocol"
)

// outcome is how a run has ended.
type outcome struct {
	ExitCode int
	Error    string
}

// copyBack fetches the bind mounts of a run that has ended. Until that succeeds, the run is a failure. It needs box.busy.
func copyBack(b *box) error {
	i, ctx := instance{b}, b.t.ctx
	cause := i.holdFor(ctx, forFiles, func() error { return i.copyBinds(ctx, (*files.Binds).Pull) })
	i.halt()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	r := b.get()
	own := cmp.Or(r.Uncopied, &outcome{r.ExitCode, r.Error})
	if cause == nil {
		b.update(func(r *record) { r.ExitCode, r.Error, r.Uncopied = own.ExitCode, own.Error, nil })
		return nil
	}
	b.warn("bind mounts not copied back", cause)
	err := errors.New("bind mounts were not copied back: " + protocol.Message(cause))
	b.update(func(r *record) {
		r.ExitCode, r.Error, r.Uncopied = cmp.Or(own.ExitCode, codeLost), cmp.Or(own.Error, err.Error()), own
		if isGone(cause) {
			r.Uncopied = nil
		}
	})
	return err
}

// repeatCopyBack does nothing unless the last one has failed.
func repeatCopyBack(b *box) error {
	if b.get().Uncopied == nil { // a start can hold busy for long
		return nil
	}
	b.busy.Lock()
	defer b.busy.Unlock()
	if r := b.get(); r.Uncopied == nil || r.removed {
		return nil
	}
	return errors.Join(copyBack(b), b.save())
}
