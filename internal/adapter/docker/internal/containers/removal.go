package containers

import (
	"context"
	"fmt"
	"net/http"

	"github.com/moby/moby/api/types/container"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
)

// errKept ends the refusal to remove a container with files that the client lacks.
var errKept = protocol.Errorf(http.StatusConflict, "to discard them, force the removal now with docker rm -f")

// removal is a request to remove a container.
type removal struct {
	// kill ends one that runs. discard gives up the files that cannot be copied back. volumes includes its anonymous ones.
	kill, discard, volumes bool
}

func (q removal) apply(ctx context.Context, b *box) error {
	if b.gaveUp.Swap(false) {
		faults{b}.report(&instanceio.Fault{Cause: ending.Unreachable, Detail: "the client gave up waiting while the instance was unreachable"})
	}
	_ = repeatCopyBack(b) // the record has the failure
	if q.kill {
		if _, err := (lifecycle{b}).kill(ctx); err != nil {
			return err
		}
	}
	b.busy.Lock()
	defer b.busy.Unlock()
	switch r := b.get(); {
	case r.removed:
		return nil
	case r.live() || r.Status == container.StateRestarting:
		return protocol.Errorf(http.StatusConflict, "cannot remove container %q: container is %s: stop the container before removing or force remove", r.Name, r.Status)
	case r.Uncopied == nil && b.t.copies.Unsaved(b.id): // an earlier listener was interrupted
		instance{b}.rest()
	}
	if r := b.get(); r.Uncopied != nil && !q.discard {
		return fmt.Errorf("%s; %w", r.Error, errKept)
	}
	if err := (instance{b}).delete(ctx); err != nil {
		return err
	}
	if q.volumes {
		removeAnonymous(ctx, b)
	}
	lifecycle{b}.forget()
	return nil
}
