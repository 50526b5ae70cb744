package coordinator

import (
	"time"

	"skerry.internal/config"
	"skerry.internal/coordinator/internal/files/reclaim"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Replication says how heads of workspaces are copied that name no policy of
// their own, and what becomes of those on a lost runner.
type Replication struct {
	// When to copy a workspace without its own policy to another runner: none, on_commit or interval. Unless it is none, named
	// images are copied too.
	Policy string `yaml:"policy"`
	// Time between copies under the interval policy, at least 10s.
	Interval config.Duration `yaml:"interval"`
	// Move workspaces to their replicas once their runner is down for this long (at least 10s). 0 leaves that to an admin. If the
	// runner returns, its newer commits become a branch.
	ReassignAfter config.Duration `yaml:"reassign_after"`
}

func defaultReplication() Replication {
	return Replication{Policy: skerryv1.ReplicateNone, Interval: config.Duration(5 * time.Minute)}
}

func (c *Config) validateReplication() error {
	const least = 10 * time.Second
	switch r := c.Replication; {
	case r.Policy != skerryv1.ReplicateNone && r.Policy != skerryv1.ReplicateOnCommit && r.Policy != skerryv1.ReplicateInterval:
		return bad("replication.policy", "is not a known policy", "use none, on_commit or interval")
	case r.Interval.D() < least:
		return bad("replication.interval", "is under 10s", "use 5m")
	case r.ReassignAfter < 0:
		return bad("replication.reassign_after", "is negative", "use 0 for never")
	case r.ReassignAfter > 0 && r.ReassignAfter.D() < least:
		return bad("replication.reassign_after", "is under 10s, so that a restart would move workspaces", "use 10m")
	}
	return nil
}

func (c *Config) validateUndoPeriod() error {
	if c.UndoPeriod < 0 || c.UndoPeriod.D() > reclaim.MaxUndoPeriod {
		return bad("undo_period", "is negative or over 2160h", "use 24h")
	}
	return nil
}
