package compat

import (
	"encoding/json"

	"skerry.internal/internal/testkit/imagetest"
)

// backups names a release's backup of a cluster that is gone, and a second cluster into which the release has restored it.
type backups struct {
	*cluster
	dir      string
	restored *cluster
	agent    string // token
	tree     string // the output of listTree
	first    string // a snapshot
}

func populateBackups(c *cluster) scenario {
	s := &backups{cluster: c, dir: c.t.TempDir() + "/backup"}
	lost := newCluster(c.t, c.bin, nil)
	s.agent = lost.skerry(lost.admin, "token", "create", "--agent", "uma")
	lost.skerry(s.agent, "sh", "--runner", "r2", "seq 3 > numbers")
	s.first = lost.expect(`sha256:\w{64}`, s.agent, "workspace", "history", "--json")
	lost.skerry(s.agent, "sh", makeReport)
	lost.skerry(s.agent, "artifact", "declare", "report")
	lost.skerry(s.agent, "sh", makeTree)
	s.tree = lost.skerry(s.agent, "sh", listTree)
	lost.skerry(s.agent, "image", "load", "--runner", "r1", "--name", "app", imagetest.Bash(c.t).With(c.t, imagetest.Text("version", 0o644, "saved")).ArchiveFile(c.t, "app"))
	lost.skerry(lost.admin, "cluster", "backup", s.dir)
	lost.stop()

	var manifest struct {
		Version int
		Items   []struct{ Kind string }
	}
	check(c.t, json.Unmarshal([]byte(readFile(c.t, s.dir+"/backup.json")), &manifest))
	if manifest.Version != 1 || len(manifest.Items) != 4 {
		c.t.Errorf("want version 1 with a workspace, an artifact, its recipe and an image, but backup.json has %+v", manifest)
	}
	s.restored = s.restoreIntoNewCluster()
	s.restored.stop()
	s.restored.wantInRaftLog("ReassignWorkspace.backup")
	return s
}

func (s *backups) restoreIntoNewCluster() *cluster {
	fresh := newCluster(s.t, s.bin, nil)
	fresh.skerry(fresh.admin, "cluster", "restore", "--force", s.dir)
	return fresh
}

// records has none, because the clusters are down.
func (*backups) records() map[string]any { return nil }

func (s *backups) use() {
	fresh := s.restoreIntoNewCluster()
	s.wantData(fresh)
	fresh.stop()

	s.restored.upgrade(s.bin)
	s.wantData(s.restored)

	// The next backup adds to the release's, and is whole too.
	s.restored.skerry(s.agent, "sh", "echo later > note")
	s.restored.skerry(s.restored.admin, "cluster", "backup", s.dir)
	s.restored.stop()
	fresh = s.restoreIntoNewCluster()
	fresh.expect("^later\nsaved$", s.agent, "sh", "--image", "app", "cat note /version")
	fresh.stop()
}

// wantData leaves the workspace at its first snapshot.
func (s *backups) wantData(c *cluster) {
	if got := c.skerry(s.agent, "sh", listTree); got != s.tree {
		s.t.Errorf("the restored tree:\n%s\nwant:\n%s", got, s.tree)
	}
	c.expect("^saved$", s.agent, "sh", "--image", "app", "cat /version")
	c.expect(`(?s)the bytes are the same.*from the sources; steps: 2`, s.agent, "artifact", "rerun", "report", "--from-sources")
	c.wantReport(s.agent)
	c.skerry(s.agent, "workspace", "restore", s.first)
	c.expect("^numbers$", s.agent, "sh", "ls")
}

// restore has nothing to do, because these are other clusters.
func (*backups) restore() {}
