package coordinator

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"time"

	"skerry.internal/config"
	"skerry.internal/coordinator/internal/access/usage"
	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/coordinator/internal/instance/history"
)

// History says how long the records of instances are kept; see docs/guides/faults.md.
type History struct {
	// Time after an instance's end until its record is deleted, at least 1h.
	MaxAge config.Duration `yaml:"max_age"`
	// Maximum number of records, at least 1000. Beyond it, the agents with the most lose their oldest, and their faults last.
	MaxRecords int `yaml:"max_records"`
}

func defaultHistory() History {
	return History{MaxAge: config.Duration(30 * 24 * time.Hour), MaxRecords: 500_000}
}

func (h History) validate() error {
	switch {
	case h.MaxAge != 0 && h.MaxAge.D() < time.Hour:
		return bad("history.max_age", "is under 1h", "use 30d")
	case h.MaxRecords != 0 && h.MaxRecords < 1000:
		return bad("history.max_records", "is under 1000", "use 500000")
	}
	return nil
}

// historyParts keep the history of instances.
type historyParts struct {
	replica   *history.Replica
	collector *history.Collector
}

func newHistory(c *Coordinator) historyParts {
	cfg, defaults := c.cfg.History, defaultHistory()
	db := &history.Database{Path: filepath.Join(c.cfg.DataDir, "history", "instances-1.db"), Options: c.lock.SQLiteOptions(), Logger: c.logger}
	return historyParts{
		replica: &history.Replica{Store: c.node, Database: db, Peers: consensus.Client{RoundTripper: c.peers}, Name: c.cfg.Name, Logger: c.logger,
			Retention: history.Retention{MaxAge: cmp.Or(cfg.MaxAge, defaults.MaxAge).D(), MaxRecords: cmp.Or(cfg.MaxRecords, defaults.MaxRecords)}},
		collector: &history.Collector{Store: c.node, Links: c.links, Recorder: history.NewRecorder(db, c.metrics.factory, c.metrics.spoiled), Logger: c.logger},
	}
}

// collectLast takes the last records of a pilot.
func (h historyParts) collectLast(usage *usage.Collector) func(context.Context, string) error {
	return func(ctx context.Context, runner string) error {
		err := h.collector.Collect(ctx, runner)
		if err == nil {
			err = h.collector.Recorder.Flush(ctx)
		}
		return errors.Join(err, usage.Collect(ctx, runner))
	}
}

func (h historyParts) close(ctx context.Context) error {
	_ = h.collector.Recorder.Flush(ctx) // the runners report these changes again
	return h.replica.Database.Close()
}
