// Package containers serves Docker's containers and execs.
package containers

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"skerry.internal/internal/adapter/docker/internal/bindlinks"
	"skerry.internal/internal/adapter/docker/internal/files"
	"skerry.internal/internal/adapter/docker/internal/hostmounts"
	"skerry.internal/internal/adapter/docker/internal/images"
	"skerry.internal/internal/adapter/docker/internal/networks"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/records"
	"skerry.internal/internal/adapter/docker/internal/volumes"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Config has what containers use.
type Config struct {
	*protocol.Cluster
	Dir string
	// Lease is the timeout that is renewed, and OnTimeout is what it does.
	Lease     time.Duration
	OnTimeout string
	Images    *images.Images
	Networks  *networks.Networks
	Volumes   *volumes.Volumes
	Binds     *hostmounts.Policy
	Chips     ChipMode
	// IgnorePrivileged runs a privileged container or exec as an ordinary one.
	IgnorePrivileged bool
	// KeepHostPorts opens the host ports whatever networks a container has.
	KeepHostPorts bool
}

// Table has a listener's containers. It is safe for concurrent use after Open.
type Table struct {
	cfg    Config
	copies *files.Store
	starts instanceio.Queue
	// closing replaces the containers' patience once RemoveAll has begun.
	closing atomic.Pointer[instanceio.Patience]
	ctx     context.Context //nolint:containedctx // the listener's lifetime, which starts and execs have too
	// polledExecs counts the running execs that a client has inspected.
	polledExecs atomic.Int32

	mu    sync.Mutex
	byID  map[string]*box
	execs map[string]*exec
}

// Open reads an earlier listener's containers, and follows all containers until ctx ends.
func (t *Table) Open(ctx context.Context, cfg Config) error {
	t.cfg, t.ctx, t.byID, t.execs = cfg, ctx, map[string]*box{}, map[string]*exec{}
	t.starts.API = skerryv1connect.NewStartQueueServiceClient(cfg.API.Connection())
	all, err := t.records().All()
	if err != nil {
		return err
	}
	private, err := cfg.Binds.Private()
	if err != nil {
		return err
	}
	t.copies, err = files.Open(files.Config{Dir: filepath.Join(cfg.Dir, copiesDir), API: cfg.API.InstanceFiles, Hidden: private, Warn: cfg.Warn})
	if err != nil {
		return err
	}
	for _, r := range all {
		if t.byID[r.ID], err = newBox(t, r); err != nil {
			return err
		}
	}
	for _, b := range t.where(everyRecord) {
		links{b}.adopt()
	}
	for _, b := range t.where(everyRecord) {
		lifecycle{b}.recover()
	}
	go bindlinks.Prune(time.Now())
	return nil
}

func (t *Table) records() records.Dir[record] { return records.Dir[record](t.cfg.Dir) }

// Routes returns those of containers and execs.
func (t *Table) Routes() protocol.Routes {
	routes := protocol.Routes{"POST /containers/create": t.create, "GET /containers/json": t.list, "POST /containers/prune": t.prune,
		"POST /networks/{id}/connect": t.changeNetworks, "POST /networks/{id}/disconnect": t.changeNetworks,
		"POST /exec/{id}/start": t.withExec((*exec).start), "POST /exec/{id}/resize": t.withExec((*exec).resize), "GET /exec/{id}/json": t.withExec((*exec).inspect)}
	for pattern, handle := range map[string]func(*box, http.ResponseWriter, *http.Request) error{
		"GET @/json": inspect, "GET @/logs": logs, "GET @/stats": stats, "GET @/archive": archive, "PUT @/archive": archive, "DELETE @": remove,
		"POST @/start": start, "POST @/stop": stop, "POST @/restart": restart, "POST @/kill": kill, "POST @/wait": wait, "POST @/rename": rename,
		"POST @/pause": setPaused, "POST @/unpause": setPaused, "POST @/attach": attach, "POST @/resize": resize, "POST @/exec": createExec, "POST /commit": commit,
		"GET @/export": export, "GET @/changes": diff, "GET @/top": top, "POST @/update": update, "GET @/attach/ws": attach,
	} {
		routes[strings.Replace(pattern, "@", "/containers/{id}", 1)] = func(w http.ResponseWriter, r *http.Request) error {
			b, err := t.find(cmp.Or(r.PathValue("id"), r.URL.Query().Get("container")))
			if err != nil {
				return err
			}
			protocol.KeepAliveWhile(r, func() bool { return !b.get().queued })
			return faults{b}.serve(w, r, handle)
		}
	}
	return routes
}

func everyRecord(*record) bool { return true }

// where returns containers, newest first. match runs under the lock.
func (t *Table) where(match func(*record) bool) (found []*box) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range t.byID {
		if match(&b.record) {
			found = append(found, b)
		}
	}
	slices.SortFunc(found, func(a, b *box) int { return b.record.Created.Compare(a.record.Created) })
	return found
}

// find takes a name, an id or the start of one.
func (t *Table) find(name string) (*box, error) {
	found := t.where(func(r *record) bool { return r.Name == strings.TrimPrefix(name, "/") })
	if len(found) == 0 && name != "" {
		found = t.where(func(r *record) bool { return strings.HasPrefix(r.ID, name) })
	}
	switch len(found) {
	case 0:
		return nil, missing(name)
	case 1:
		return found[0], nil
	}
	return nil, protocol.Errorf(http.StatusBadRequest, "multiple IDs found with provided prefix: %s", name)
}

func missing(name string) error {
	return protocol.Errorf(http.StatusNotFound, "No such container: %.200s", name)
}

var namePattern = lazyre.New(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,252}$`)

// claim gives a container a name, and adds it to the table.
func (t *Table) claim(b *box, name string) error {
	name = strings.TrimPrefix(name, "/")
	if !namePattern.MatchString(name) {
		return protocol.Errorf(http.StatusBadRequest, "Invalid container name (%.200s); use 2 to 253 letters, digits, '_', '.' and '-'", name)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, other := range t.byID {
		if other.record.Name == name {
			return protocol.Errorf(http.StatusConflict, "Conflict. The container name %q is already in use by container %q. Remove or rename that container first.", "/"+name, other.id)
		}
	}
	if b.record.removed {
		return missing(b.id)
	}
	b.record.Name, t.byID[b.id] = name, b
	return nil
}

// Count returns the number of containers in each state.
func (t *Table) Count() map[container.ContainerState]int {
	counts := map[container.ContainerState]int{}
	for _, b := range t.where(everyRecord) {
		counts[b.get().Status]++
	}
	return counts
}

// ImageUsers returns the ids of the containers with that image.
func (t *Table) ImageUsers(image string) (ids []string) {
	for _, b := range t.where(func(r *record) bool { return usesImage(r, image) }) {
		ids = append(ids, b.id)
	}
	return ids
}

// VolumeUsers returns the ids of the containers that mount a volume.
func (t *Table) VolumeUsers(name string) (ids []string) {
	for _, b := range t.where(func(r *record) bool { return r.mounts(name) }) {
		ids = append(ids, b.id)
	}
	return ids
}

// Members returns the running containers of a network.
func (t *Table) Members(id string) map[string]network.EndpointResource {
	members := map[string]network.EndpointResource{}
	for _, b := range t.where(func(r *record) bool { return r.live() && r.onNetwork(id) }) {
		r := b.get()
		members[r.ID] = network.EndpointResource{Name: r.Name, EndpointID: r.ID, IPv4Address: netip.PrefixFrom(r.address(), networks.Subnet.Bits())}
	}
	return members
}

// RemoveAll kills and removes all containers, except those whose bind mounts cannot be copied back.
func (t *Table) RemoveAll(ctx context.Context) error {
	t.closing.Store(instanceio.PatienceOf(ctx))
	all := t.where(everyRecord)
	errs := make([]error, len(all))
	var removals sync.WaitGroup
	for i, b := range all {
		removals.Go(func() {
			if err := (removal{kill: true}).apply(ctx, b); !errors.Is(err, errKept) {
				errs[i] = err
			}
		})
	}
	removals.Wait()
	return errors.Join(errs...)
}
