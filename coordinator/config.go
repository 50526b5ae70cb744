// Package coordinator keeps the replicated state of a cluster (runners, agents,
// tokens, workspaces), places each agent's workspace on a runner and routes the
// agent's calls there over the link that the runner dialled. It holds no files
// and runs nothing itself.
package coordinator

import (
	"net"
	"time"

	"skerry.internal/config"
	"skerry.internal/coordinator/placement"
)

// EnvPrefix is the prefix of environment variables that override Config.
const EnvPrefix = "SKERRY_COORDINATOR_"

// DefaultConfigPath is read when it exists and no other file is named.
const DefaultConfigPath = "/etc/skerry/coordinator.yaml"

// Config of one coordinator. DefaultConfig gives the values to start from.
type Config struct {
	// Name of this coordinator in its cluster. It is recorded in the Raft log and cannot change.
	Name string `yaml:"name"`
	// Directory for the Raft log, snapshots and, after the first start, admin.token. Use a local disk.
	DataDir string `yaml:"data_dir"`
	// Address (host:port) for the API and runner connections. Without TLS it must be a loopback address.
	Listen string `yaml:"listen"`
	// Address (host:port) of /metrics, /healthz and /readyz, which need no token. Empty disables it.
	MetricsListen string `yaml:"metrics_listen"`
	// Do not serve the web console at /ui.
	DisableConsole bool `yaml:"disable_console"`
	// URL (https://host:port) at which other members reach this coordinator's API. Required with cluster.listen.
	Advertise string  `yaml:"advertise"`
	Cluster   Cluster `yaml:"cluster"`
	TLS       TLS     `yaml:"tls"`
	Raft      Raft    `yaml:"raft"`
	Limits    Limits  `yaml:"limits"`
	// How long the deletion of a workspace, branch or agent can be undone, at most 2160h. A request can choose another period.
	UndoPeriod config.Duration `yaml:"undo_period"`
	// How long a disconnected runner still counts as up, so that it can reconnect.
	RunnerGrace config.Duration `yaml:"runner_grace"`
	// Interval of the keep-alive messages on streams and long MCP calls, at least 100ms. Keep it below the idle timeout of any proxy. 0 means 15s.
	KeepAlive   config.Duration `yaml:"keep_alive"`
	Placement   Placement       `yaml:"placement"`
	Scheduler   Scheduler       `yaml:"scheduler"`
	Replication Replication     `yaml:"replication"`
	Snapshots   Snapshots       `yaml:"snapshots"`
	Audit       Audit           `yaml:"audit"`
	History     History         `yaml:"history"`
	Tracing     config.Tracing  `yaml:"tracing"`
	Log         config.Log      `yaml:"log"`
}

// Placement says how a runner is chosen for an agent's first workspace.
type Placement struct {
	// Which runner gets an agent's first workspace: spread (the least busy) or pack (the busiest with a free slot).
	Policy string `yaml:"policy"`
}

// TLS says how the API is served.
type TLS struct {
	// PEM certificate presented to clients. If empty, the API uses a certificate from the cluster CA, or no TLS.
	CertFile string `yaml:"cert_file"`
	// PEM private key for cert_file.
	KeyFile string `yaml:"key_file"`
	// Serve TLS with a certificate from the cluster CA. Runners that use a join token require it. Always on with cluster.listen.
	Cluster bool `yaml:"cluster"`
	// Additional DNS names and IP addresses for the certificate from the cluster CA.
	Names []string `yaml:"names"`
}

// Enabled reports whether the API is served with TLS.
func (t TLS) Enabled() bool { return t.CertFile != "" }

// Raft tunes the replicated log.
type Raft struct {
	// Time without contact from a leader before an election starts. 0 means 50ms for a single coordinator, 700ms in a cluster.
	HeartbeatTimeout config.Duration `yaml:"heartbeat_timeout"`
	// Time before an undecided election restarts. 0 means 50ms or 700ms likewise, but at least heartbeat_timeout.
	ElectionTimeout config.Duration `yaml:"election_timeout"`
	// How often to check whether a Raft snapshot is due.
	SnapshotInterval config.Duration `yaml:"snapshot_interval"`
	// Number of new log entries that makes a snapshot due.
	SnapshotThreshold uint64 `yaml:"snapshot_threshold"`
	// Log entries kept after a snapshot, so that a lagging follower can catch up without another snapshot.
	TrailingLogs uint64 `yaml:"trailing_logs"`
	// Maximum time that a change waits to enter the log.
	ApplyTimeout config.Duration `yaml:"apply_timeout"`
	// Maximum duration of a log write before the leader steps down. Applies only in a cluster.
	StallTimeout config.Duration `yaml:"stall_timeout"`
}

// defaultTrailing is how many entries stay behind a snapshot (F45). A follower
// that restores one needs the entries after it, and they go away only with the
// next snapshot but this many: between two lie at least 2 minutes, in which a
// million workspaces are restored many times over, and this many entries are
// several seconds of the highest rate and hours of a usual one. They cost some
// 20 MiB of disk.
const defaultTrailing = 32768

const defaultKeepAlive = 15 * time.Second

// Limits bound what callers can make the coordinator hold.
type Limits struct {
	// Maximum size of a request, from 64KiB to 1GiB.
	MaxRequest config.Bytes `yaml:"max_request"`
	// Maximum size of a request's headers, from 4KiB to 16MiB.
	MaxHeader config.Bytes `yaml:"max_header"`
	// Maximum number of concurrent calls, including waiting ones.
	MaxInFlight uint32 `yaml:"max_in_flight"`
	// Maximum total size of one project's artifact versions on runners' disks. 0 means unlimited.
	ProjectArtifacts config.Bytes `yaml:"project_artifacts"`
	// Time that calls in flight get to finish when the daemon stops.
	ShutdownGrace config.Duration `yaml:"shutdown_grace"`
}

// DefaultConfig is a single coordinator on loopback.
func DefaultConfig() Config {
	return Config{
		Name:          "coordinator-1",
		DataDir:       "/var/lib/skerry/coordinator",
		Listen:        "127.0.0.1:7420",
		MetricsListen: "127.0.0.1:7421",
		Raft: Raft{
			SnapshotInterval:  config.Duration(2 * time.Minute),
			SnapshotThreshold: 8192,
			TrailingLogs:      defaultTrailing,
			ApplyTimeout:      config.Duration(5 * time.Second),
			StallTimeout:      config.Duration(2 * time.Second),
		},
		Cluster: Cluster{Join: []string{}, Stabilization: config.Duration(5 * time.Second)},
		Limits: Limits{
			MaxRequest:       16 << 20,
			MaxHeader:        64 << 10,
			MaxInFlight:      8192,
			ProjectArtifacts: 1 << 40,
			ShutdownGrace:    config.Duration(5 * time.Second),
		},
		TLS:         TLS{Names: []string{}},
		UndoPeriod:  config.Duration(24 * time.Hour),
		RunnerGrace: config.Duration(2 * time.Second),
		KeepAlive:   config.Duration(defaultKeepAlive),
		Placement:   Placement{Policy: placement.Spread},
		Scheduler:   defaultScheduler(),
		Replication: defaultReplication(),
		Snapshots:   defaultSnapshots(),
		Audit:       defaultAudit(),
		History:     defaultHistory(),
		Log:         config.DefaultLog(),
	}
}

// Validate gives the first value that cannot be used, as a *config.FieldError.
func (c *Config) Validate() error {
	for _, check := range []func() error{
		c.validateAddresses, c.validateCluster, c.validateRaft, c.validateLimits, c.validatePlacement, c.Scheduler.validate, c.validateReplication, c.validateSnapshots, c.validateUndoPeriod, c.validateObservation, c.History.validate, func() error { return c.Log.Validate("log") },
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

func (c *Config) validateAddresses() error {
	if c.DataDir == "" {
		return bad("data_dir", "is empty", "name a directory on a local disk")
	}
	if (c.TLS.CertFile == "") != (c.TLS.KeyFile == "") {
		return bad("tls", "only one of cert_file and key_file is set", "set both, or neither")
	}
	host, _, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return bad("listen", "is not a valid host:port", "use an address such as 127.0.0.1:7420")
	}
	if !c.servesTLS() && !loopback(host) {
		return bad("listen", "tokens would cross the network in clear text on "+c.Listen,
			"set tls.cluster, or tls.cert_file and tls.key_file, or listen on 127.0.0.1")
	}
	if c.MetricsListen == "" {
		return nil
	}
	if _, _, err := net.SplitHostPort(c.MetricsListen); err != nil {
		return bad("metrics_listen", "is not a valid host:port", "use an address such as 127.0.0.1:7421, or leave it empty to disable metrics")
	}
	return nil
}

func loopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

func (c *Config) validateRaft() error {
	const least = 5 * time.Millisecond
	switch r := c.Raft; {
	case r.HeartbeatTimeout != 0 && r.HeartbeatTimeout.D() < least:
		return bad("raft.heartbeat_timeout", "is under 5ms", "use 50ms or more")
	case r.ElectionTimeout != 0 && (r.ElectionTimeout < r.HeartbeatTimeout || r.ElectionTimeout.D() < least):
		return bad("raft.election_timeout", "is under raft.heartbeat_timeout", "use the same value or more")
	case r.SnapshotInterval.D() < least:
		return bad("raft.snapshot_interval", "is under 5ms", "use 2m")
	case r.StallTimeout.D() < 100*time.Millisecond:
		return bad("raft.stall_timeout", "is under 100ms", "use 2s")
	case r.ApplyTimeout <= 0:
		return bad("raft.apply_timeout", "is 0", "use 5s")
	}
	return nil
}

func (c *Config) validateLimits() error {
	switch l := c.Limits; {
	case l.MaxRequest < 64<<10 || l.MaxRequest > 1<<30:
		return bad("limits.max_request", "is outside 64KiB..1GiB", "use 16MiB")
	case l.MaxHeader < 4<<10 || l.MaxHeader > 16<<20:
		return bad("limits.max_header", "is outside 4KiB..16MiB", "use 64KiB")
	case l.MaxInFlight == 0:
		return bad("limits.max_in_flight", "is 0", "use 8192")
	case c.KeepAlive != 0 && c.KeepAlive.D() < 100*time.Millisecond:
		return bad("keep_alive", "is under 100ms", "use 15s")
	}
	return nil
}

func (c *Config) validatePlacement() error {
	switch c.Placement.Policy {
	case placement.Spread, placement.Pack:
		return nil
	}
	return bad("placement.policy", "is unknown", "use spread or pack")
}

func bad(field, problem, remedy string) error {
	return &config.FieldError{Field: field, Problem: problem, Remedy: remedy}
}
