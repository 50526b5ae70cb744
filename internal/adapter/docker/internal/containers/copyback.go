package containers

import (
	"cmp"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// outcome is how a run has ended.
type outcome struct {
	ExitCode int
	Error    string
}

// copyBack fetches the bind mounts of an instance that has stopped. Until that succeeds, its run is a
// failure, and the container is kept. It needs box.busy.
func copyBack(b *box) error {
	r := b.get()
	own := cmp.Or(r.Uncopied, &outcome{r.ExitCode, r.Error})
	cause := links{b}.beginCopyBack()
	if cause == nil {
		cause = copies{b}.finish(own)
	}
	if err := b.ctx.Err(); err != nil {
		return err
	}
	if cause == nil {
		b.update(func(r *record) { r.ExitCode, r.Error, r.Uncopied = own.ExitCode, own.Error, nil })
		return nil
	}
	text, repeatable := "bind mounts were not copied back: "+protocol.Message(cause), own
	if isGone(cause) && b.t.copies.Remove(b.id) == nil {
		repeatable = nil
	} else {
		text += fmt.Sprintf(". The container keeps its files: docker wait %[1]s tries again, and docker cp %[1]s:PATH DIR gets them", r.Name)
	}
	fault := faults{b}.behind(cause)
	faults{b}.report(fault)
	if repeatable == nil && fault != nil {
		b.update(func(r *record) { r.Fault = fault })
	}
	err := errors.New(text)
	b.warn("container failed", err)
	if own.Error != "" {
		text = own.Error + "; " + text
	}
	b.update(func(r *record) { r.ExitCode, r.Error, r.Uncopied = cmp.Or(own.ExitCode, codeLost), text, repeatable })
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
	err := copyBack(b)
	links{b}.end()
	b.note(func(*record) {})
	lifecycle{b}.autoRemove()
	return err
}

func (c copies) finish(own *outcome) error {
	b, i, store := c.b, instance(c), c.b.t.copies
	ctx, unsaved := b.ctx, store.Unsaved(b.id)
	finish := func() error { return c.transfer(ctx, store.Finish) }
	if unsaved && store.InLayer(b.id) {
		if own.Error != "" && own.ExitCode == codeLost {
			if err := store.Doubt(b.id); err != nil {
				return err
			}
		}
		defer i.halt()
		return i.holdFor(ctx, forFiles, finish)
	}
	if err := finish(); err != nil {
		return err
	}
	if unsaved { // without this, the instance only cannot move
		_, _ = i.api().UpdateInstance(ctx, connect.NewRequest(&skerryv1.UpdateInstanceRequest{InstanceId: b.get().Instance, CopiesSaved: true}))
	}
	return nil
}
