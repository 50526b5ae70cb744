package coordinator

import (
	"cmp"
	"net"
	"net/url"
	"time"

	"skerry.internal/config"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/internal/api/founding"
	"skerry.internal/internal/base/endpoint"
)

// Cluster says how this coordinator belongs to a cluster of several. Listen
// empty: it is the only one.
type Cluster struct {
	// Address (host:port) for Raft, which uses mutual TLS. Empty means a single coordinator.
	Listen string `yaml:"listen"`
	// Address at which other coordinators reach Raft. Empty means cluster.listen.
	Advertise string `yaml:"advertise"`
	// Create a new cluster if data_dir is empty, no coordinator in cluster.join has one, and no member of an existing cluster calls this one.
	Bootstrap bool `yaml:"bootstrap"`
	// Coordinators through which to join an existing cluster when data_dir is empty. A member whose address has changed also reports it to them.
	Join []string `yaml:"join"`
	// File with a token from "skerry cluster join-token --coordinator".
	JoinTokenFile string `yaml:"join_token_file"`
	// How long a new coordinator must keep up with the log before it becomes a voter.
	Stabilization config.Duration `yaml:"stabilization"`
	// Remove a coordinator that is unreachable for this long (at least 1m). 0 leaves that to "skerry cluster remove".
	RemoveDeadAfter config.Duration `yaml:"remove_dead_after"`
}

// Enabled reports whether there may be other coordinators.
func (c Cluster) Enabled() bool { return c.Listen != "" }

// RaftAddress is where the others reach this coordinator's Raft.
func (c Cluster) RaftAddress() string {
	return cmp.Or(c.Advertise, c.Listen)
}

// A lone coordinator waits for nobody.
const loneTimeout = 50 * time.Millisecond

// withDefaults fills in what depends on other values.
func (c Config) withDefaults() Config {
	c.Advertise, c.Cluster.Join = endpoint.Complete(c.Advertise, true), endpoint.CompleteAll(c.Cluster.Join, true)
	c.KeepAlive = cmp.Or(c.KeepAlive, config.Duration(defaultKeepAlive))
	timeout := loneTimeout
	if c.Cluster.Enabled() {
		timeout = founding.DefaultTimeout
	}
	c.Raft.HeartbeatTimeout = cmp.Or(c.Raft.HeartbeatTimeout, config.Duration(timeout))
	if c.Raft.ElectionTimeout == 0 {
		c.Raft.ElectionTimeout = max(config.Duration(timeout), c.Raft.HeartbeatTimeout)
	}
	return c
}

func (c *Config) validateCluster() error {
	if !input.NamePattern.MatchString(c.Name) {
		return bad("name", "is not a valid name", input.NameRemedy)
	}
	if !c.Cluster.Enabled() {
		return c.validateLone()
	}
	if err := checkReachable("cluster.advertise", c.Cluster.RaftAddress(), c.Cluster.Listen); err != nil {
		return err
	}
	if _, _, err := net.SplitHostPort(c.Cluster.Listen); err != nil {
		return bad("cluster.listen", "is not a valid host:port", "use an address such as 10.0.0.1:7422")
	}
	u, err := url.Parse(endpoint.Complete(c.Advertise, true))
	if err != nil || u.Scheme != "https" || u.Port() == "" || u.Path != "" {
		return bad("advertise", "must have the form https://host:port", "use the URL at which other coordinators and runners reach this API")
	}
	if err := checkReachable("advertise", u.Host, c.Listen); err != nil {
		return err
	}
	switch k := c.Cluster; {
	case k.Stabilization < 0 || k.RemoveDeadAfter < 0:
		return bad("cluster", "stabilization or remove_dead_after is negative", "use 0 or more")
	case k.RemoveDeadAfter > 0 && k.RemoveDeadAfter.D() < time.Minute:
		return bad("cluster.remove_dead_after", "is under 1m, so a restart could remove a coordinator", "use 1h, or 0 for never")
	}
	return nil
}

func (c *Config) validateLone() error {
	if k := c.Cluster; k.Bootstrap || len(k.Join) > 0 || k.Advertise != "" {
		return bad("cluster.listen", "is empty", "set the host:port for Raft, or remove the other cluster keys")
	}
	return nil
}

// checkReachable refuses an address that means another host on each host (F48).
func checkReachable(field, address, listen string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil || port == "" || port == "0" {
		return bad(field, "is not a valid host:port", "use an address such as 10.0.0.1:7422")
	}
	ip := net.ParseIP(host)
	if host == "" || (ip != nil && ip.IsUnspecified()) {
		return bad(field, "is not an address that other hosts can connect to: "+address, "name this host's address or DNS name")
	}
	own, _, err := net.SplitHostPort(listen)
	if err == nil && loopback(host) && !loopback(own) {
		return bad(field, "is a loopback address, which other hosts cannot reach: "+address, "name this host's address or DNS name")
	}
	return nil
}

// node returns the settings of this coordinator's Raft node.
func (c Config) node() consensus.Config {
	r := c.Raft
	return consensus.Config{Name: c.Name, DataDir: c.DataDir, Address: c.Cluster.RaftAddress(),
		HeartbeatTimeout: r.HeartbeatTimeout.D(), ElectionTimeout: r.ElectionTimeout.D(), ApplyTimeout: r.ApplyTimeout.D(), StallTimeout: r.StallTimeout.D(),
		SnapshotInterval: r.SnapshotInterval.D(), SnapshotThreshold: r.SnapshotThreshold, TrailingLogs: r.TrailingLogs}
}
