package personal

import (
	"fmt"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"

	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/config"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/textfile"
)

// Space describes the file system of a daemon's data.
type Space struct {
	Dir string `json:"dir"`
	// FreeBytes does not reflect a user's quota.
	FreeBytes uint64 `json:"freeBytes"`
	// Problem says why work fails there, with the directory and a remedy.
	Problem string `json:"problem,omitempty"`
}

// disk is a measurement of a file system.
type disk struct {
	// bytes and inodes are free. A file system without a fixed number of inodes has the largest value.
	bytes, inodes uint64
	noexec        bool
	// refusal is the error of a trial write that met a quota or a full disk.
	refusal error
}

// reserve is what a runner keeps free.
type reserve struct {
	Bytes  config.Bytes `yaml:"min_free"`
	Inodes uint64       `yaml:"min_free_inodes"`
}

func reserveIn(file string) reserve {
	settings := struct{ Store reserve }{reserve{256 << 20, 1000}} // runnerd's defaults
	if text, err := textfile.Read(file); err == nil {
		_ = yaml.Unmarshal(text, &settings) // skerry up reports a damaged file
	}
	return settings.Store
}

const moveRemedy = "run skerry down, move the cluster's directory, and name it with skerry up --dir"

// shortage returns "" if the disk has enough space.
func (d disk) shortage(dir string, r reserve) string {
	var text string
	switch {
	case d.bytes < uint64(r.Bytes):
		text = fmt.Sprintf("has %s free, and new work needs more than %s (store.min_free)", display.Size(d.bytes), display.Size(uint64(r.Bytes)))
	case d.inodes < r.Inodes:
		text = fmt.Sprintf("has %d free inodes, and new work needs more than %d (store.min_free_inodes)", d.inodes, r.Inodes)
	case d.refusal != nil:
		text = fmt.Sprintf("accepts no more data (%v), and its file system has %s free; check your quotas of space and files", d.refusal, display.Size(d.bytes))
	default:
		return ""
	}
	return dir + " " + text + "; delete files on that file system, or " + moveRemedy
}

// SpaceOf measures where the cluster stores workspaces and images. It returns nil if that fails.
func SpaceOf(c *Cluster) *Space {
	dir := c.path(c.runner().data) // it can be a link to another file system
	if _, err := os.Stat(dir); err != nil {
		dir = c.Dir
	}
	d, err := measure(dir)
	if err != nil {
		return nil
	}
	s := &Space{Dir: dir, FreeBytes: d.bytes, Problem: d.shortage(dir, reserveIn(c.path(c.runner().config)))}
	if s.Problem != "" {
		return s
	}
	head := c.path(c.coordinator().data)
	if other, err := measure(head); err == nil {
		s.Problem = other.shortage(head, reserve{})
	}
	if s.Problem == "" && d.noexec && c.Exists() && !c.state.Slurm {
		s.Problem = dir + " is mounted noexec, so programs in workspaces and images cannot run; " + moveRemedy
	}
	return s
}

// String returns the problem, or else the directory and its free space.
func (s *Space) String() string {
	if s.Problem != "" {
		return s.Problem
	}
	return fmt.Sprintf("%s has %s free, unless a quota allows less", s.Dir, display.Size(s.FreeBytes))
}

var lackOfSpace = lazyre.New(`(?i)disk (is )?full|fill the runner's disk|no space left|disk quota exceeded|store\.min_free`)

// NeedsDirectory reports whether a message is about a lack of space, and lacks a Space's problem.
// The daemons' errors name no host path, because agents see them.
func NeedsDirectory(message string) bool {
	return lackOfSpace.MatchString(message) && !strings.Contains(message, moveRemedy)
}

// ExplainSpace returns what to add to such a message, or "".
func ExplainSpace(c *Cluster) string {
	switch s := SpaceOf(c); {
	case s == nil:
		return ""
	case s.Problem == "" && c.state.Slurm:
		return "; " + s.String() + "; a job's disk is its scratch directory, which skerry up --pool-key scratch=DIR sets"
	default:
		return "; " + s.String()
	}
}

// withSpace adds a lack of space to an error that it may have caused.
func withSpace(c *Cluster, err error) error {
	if s := SpaceOf(c); s != nil && s.Problem != "" {
		return fmt.Errorf("%w; %s", err, s.Problem)
	}
	return err
}
