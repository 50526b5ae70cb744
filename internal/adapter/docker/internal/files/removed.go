package files

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"

	"skerry.internal/internal/linux/bindcopy"
)

var errNoSource = errors.New("the source of its bind mount was moved or removed; put that back")

// openSources holds the writers' directories open, to distinguish one that was deleted from one that was moved.
type openSources struct {
	mu          sync.Mutex
	byContainer map[string][]*os.File
}

// set replaces those of a container.
func (o *openSources) set(container string, mounts []mount) {
	var dirs []*os.File
	for _, m := range mounts {
		if dir, err := os.Open("/" + m.Top + "/"); err == nil { // which fails for a file
			dirs = append(dirs, dir)
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, dir := range o.byContainer[container] {
		dir.Close()
	}
	delete(o.byContainer, container)
	if len(dirs) > 0 {
		o.byContainer[container] = dirs
	}
}

// deleted is false in doubt, as after a restart of the listener.
func (o *openSources) deleted(top string) (known bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, dirs := range o.byContainer {
		for _, dir := range dirs {
			if dir.Name() != "/"+top+"/" {
				continue
			}
			if known = isDeleted(dir); !known {
				return false
			}
		}
	}
	return known
}

// checkRemoved returns an error if there are results that have no place on the client.
// Those in a deleted directory are gone in Docker too.
func (v *view) checkRemoved(ctx context.Context) error {
	tops := slices.DeleteFunc(topsOf(v.removed), func(top string) bool { return v.client.of(top).root != nil || v.store.sources.deleted(top) })
	if len(tops) == 0 {
		return nil
	}
	return v.remote.List(ctx, tops, func(e bindcopy.Entry) error {
		if e.Size > 0 && !e.Portable().Equal(v.Records[e.Name].Container.Portable()) {
			return about(e.Name, errNoSource)
		}
		return nil
	})
}
