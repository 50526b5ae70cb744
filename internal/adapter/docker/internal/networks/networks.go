// Package networks serves Docker's networks. Each stands for a group, which exists only while it has a member.
package networks

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/records"
)

const projectLabel = "com.docker.compose.project"

// Networks is safe for concurrent use.
type Networks struct {
	cluster *protocol.Cluster
	dir     records.Dir[network.Network]
	// members returns the running containers of a network, by id.
	members func(id string) map[string]network.EndpointResource

	mu  sync.Mutex
	all []network.Network
}

// Open reads the networks of an earlier listener.
func Open(c *protocol.Cluster, dir string, members func(id string) map[string]network.EndpointResource) (n *Networks, err error) {
	n = &Networks{cluster: c, dir: records.Dir[network.Network](dir), members: members}
	n.all, err = n.dir.All()
	for _, builtIn := range [][2]string{{network.NetworkBridge, "bridge"}, {network.NetworkHost, "host"}, {network.NetworkNone, "null"}} {
		n.all = append(n.all, network.Network{Name: builtIn[0], ID: fmt.Sprintf("%x", sha256.Sum256([]byte(builtIn[0]))), Driver: builtIn[1],
			Scope: "local", Internal: builtIn[0] == network.NetworkNone})
	}
	return n, err
}

// Group returns the group of a network's containers, or "" for a built-in network. An instance has
// only one, so the networks of a Compose project share theirs.
func (n *Networks) Group(of network.Network) string {
	if builtIn(of) {
		return ""
	}
	return fmt.Sprintf("docker-%.10x", sha256.Sum256(fmt.Append(nil, n.cluster.Labels, cmp.Or(of.Labels[projectLabel], of.ID))))
}

func builtIn(n network.Network) bool { return n.Created.IsZero() }

// Routes returns all but connect and disconnect, which change a container.
func (n *Networks) Routes() protocol.Routes {
	return protocol.Routes{"GET /networks": n.list, "GET /networks/{id}": n.inspect, "POST /networks/create": n.create,
		"DELETE /networks/{id}": n.delete, "POST /networks/prune": n.prune}
}

func (n *Networks) where(match func(network.Network) bool) []network.Network {
	n.mu.Lock()
	defer n.mu.Unlock()
	found := []network.Network{}
	for _, one := range n.all {
		if match(one) {
			found = append(found, described(one))
		}
	}
	return found
}

// Find takes a name, an id or the start of one.
func (n *Networks) Find(name string) (network.Network, error) {
	if name == "" || name == network.NetworkDefault {
		name = network.NetworkBridge
	}
	found := n.where(func(one network.Network) bool { return one.Name == name })
	if len(found) == 0 {
		found = n.where(func(one network.Network) bool { return strings.HasPrefix(one.ID, name) })
	}
	if len(found) != 1 {
		return network.Network{}, protocol.Errorf(http.StatusNotFound, "network %.200s not found", name)
	}
	return found[0], nil
}

func (n *Networks) create(w http.ResponseWriter, r *http.Request) error {
	var q network.CreateRequest
	if err := protocol.Decode(r, &q); err != nil {
		return err
	}
	switch {
	case strings.TrimSpace(q.Name) == "" || q.Name == network.NetworkHost || q.Name == network.NetworkDefault:
		return protocol.Errorf(http.StatusBadRequest, "%q cannot be a network's name; choose another", q.Name)
	case q.Driver != "" && q.Driver != "bridge" || q.Ingress || q.ConfigOnly:
		return protocol.Unsupported(fmt.Sprintf("this network with the driver %.64q", q.Driver), "use an ordinary bridge network")
	}
	created := network.Network{Name: q.Name, ID: protocol.NewID(), Created: time.Now(), Scope: "local", Driver: "bridge", EnableIPv4: true,
		IPAM: network.IPAM{Driver: "default"}, Internal: q.Internal, Attachable: q.Attachable, Options: q.Options, Labels: q.Labels}
	if err := n.add(created); err != nil {
		return err
	}
	var warnings []string
	if len(q.Options) > 0 || q.IPAM != nil && len(q.IPAM.Config) > 0 || q.EnableIPv6 != nil && *q.EnableIPv6 {
		warnings = append(warnings, "Skerry does not apply a network's subnets, IPv6 or driver options")
	}
	if project := q.Labels[projectLabel]; project != "" && len(n.where(func(one network.Network) bool { return one.Labels[projectLabel] == project })) > 1 {
		warnings = append(warnings, "Skerry does not separate the networks of one Compose project: all its services reach each other")
	}
	n.cluster.Warn(warnings...)
	n.event(events.ActionCreate, created)
	return protocol.JSON(w, http.StatusCreated, network.CreateResponse{ID: created.ID, Warning: strings.Join(warnings, "; ")})
}

func (n *Networks) add(created network.Network) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.ContainsFunc(n.all, func(one network.Network) bool { return one.Name == created.Name }) {
		return protocol.Errorf(http.StatusConflict, "network with name %s already exists", created.Name)
	}
	if err := n.dir.Put(created.ID, created); err != nil {
		return err
	}
	n.all = append(n.all, created)
	return nil
}

func (n *Networks) event(action events.Action, of network.Network) {
	n.cluster.Events.Add(events.NetworkEventType, action, of.ID, map[string]string{"name": of.Name, "type": of.Driver})
}

func (n *Networks) list(w http.ResponseWriter, r *http.Request) error {
	f, err := protocol.ParseFilters(r, "name", "id", "label", "driver", "scope", "type")
	if err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, n.where(func(one network.Network) bool {
		return f.Matches("name", one.Name) && f.Matches("id", one.ID) && f.Labels(one.Labels) && f.Is("driver", one.Driver) && f.Is("scope", one.Scope) &&
			f.Any("type", func(kind string) bool { return builtIn(one) == (kind == "builtin") })
	}))
}

func (n *Networks) inspect(w http.ResponseWriter, r *http.Request) error {
	found, err := n.Find(r.PathValue("id"))
	if err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, network.Inspect{Network: found, Containers: n.members(found.ID)})
}

func (n *Networks) delete(w http.ResponseWriter, r *http.Request) error {
	found, err := n.Find(r.PathValue("id"))
	if err != nil {
		return err
	}
	return protocol.Done(w, http.StatusNoContent, n.remove(found))
}

func (n *Networks) remove(which network.Network) error {
	switch {
	case builtIn(which):
		return protocol.Errorf(http.StatusForbidden, "%s is a pre-defined network and cannot be removed", which.Name)
	case len(n.members(which.ID)) > 0:
		return protocol.Errorf(http.StatusForbidden, "network %s has active endpoints; stop its containers first", which.Name)
	}
	if err := n.dir.Delete(which.ID); err != nil {
		return err
	}
	n.event(events.ActionDestroy, which)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all = slices.DeleteFunc(n.all, func(one network.Network) bool { return one.ID == which.ID })
	return nil
}

func (n *Networks) prune(w http.ResponseWriter, r *http.Request) error {
	f, err := protocol.ParseFilters(r, "label", "label!", "until")
	if err != nil {
		return err
	}
	var report network.PruneReport
	for _, one := range n.where(func(one network.Network) bool { return f.Labels(one.Labels) && f.Until(one.Created) }) {
		if n.remove(one) == nil {
			report.NetworksDeleted = append(report.NetworksDeleted, one.Name)
		}
	}
	return protocol.JSON(w, http.StatusOK, report)
}
