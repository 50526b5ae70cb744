package coordinator

import (
	"cmp"
	"path/filepath"
	"time"

	"skerry.internal/config"
	"skerry.internal/coordinator/internal/cluster/snapshots"
)

// Snapshots schedules backups of the cluster state; see docs/operate/backup.md.
type Snapshots struct {
	// Time between the snapshots that the leader saves, at least 1s. 0 disables them.
	Interval config.Duration `yaml:"interval"`
	// Number of snapshots to keep in dir, at least 1.
	Keep int `yaml:"keep"`
	// Directory for the files, which contain the CA key. Empty means backups in data_dir.
	Dir string `yaml:"dir"`
}

func defaultSnapshots() Snapshots {
	return Snapshots{Interval: config.Duration(12 * time.Hour), Keep: 14}
}

func (c *Config) validateSnapshots() error {
	switch s := c.Snapshots; {
	case s.Interval == 0:
	case s.Interval.D() < time.Second:
		return bad("snapshots.interval", "is under 1s", "use 12h, or 0 to disable scheduled snapshots")
	case s.Keep < 1:
		return bad("snapshots.keep", "is under 1", "use 14, or set snapshots.interval to 0")
	case s.Dir != "" && !filepath.IsAbs(s.Dir):
		return bad("snapshots.dir", "is not an absolute path", "name a directory such as /backup/skerry")
	}
	return nil
}

func (c *Config) snapshotPolicy() snapshots.Policy {
	s := c.Snapshots
	return snapshots.Policy{Dir: cmp.Or(s.Dir, filepath.Join(c.DataDir, "backups")), Interval: s.Interval.D(), Keep: s.Keep}
}
