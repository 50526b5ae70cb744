package compat

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/waittest"
)

const (
	// impatient makes a read fail soon after the lender has stopped.
	impatient = ", retry_for: 1s"
	// readPrograms leaves only /data to be fetched.
	readPrograms = "find /bin /etc /lib* -type f -exec cat {} + >/dev/null"
)

// loans names an incomplete image on the runner borrower, and two sandboxes that the release's file servers serve.
// A read of the command has failed, which only image-reads records. The command ends after the upgrade.
type loans struct {
	*cluster
	agent             string // token
	instance, starved string // an instance, and an execution
}

// content returns a file that is too large to be fetched along with another.
func content(name string) string {
	data := make([]byte, 600<<10)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(name))).Read(data)
	return string(data)
}

func populateLoans(c *cluster) scenario {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		c.t.Run("loans", func(t *testing.T) { missing(t, "root and /dev/fuse") }) // the other scenarios still run
		return nil
	}
	s := &loans{cluster: c}
	s.agent = c.skerry(c.admin, "token", "create", "--agent", "ola")
	c.abandonOnFailure("ola")
	c.join("borrower", c.skerry(c.admin, "cluster", "join-token", "--runner"), "images: {on_demand_min_bytes: 0, background_copy: false"+impatient+"}")
	c.join("lender", c.skerry(c.admin, "cluster", "join-token", "--runner"), "")
	files := []imagetest.File{imagetest.Dir("data", 0o755, 0)}
	for _, name := range strings.Fields("failed running new completed") {
		files = append(files, imagetest.Text("data/"+name, 0o644, content(name)))
	}
	c.skerry(s.agent, "image", "load", "--runner", "lender", "--name", "cold", imagetest.Bash(c.t).With(c.t, files...).ArchiveFile(c.t, "cold"))
	s.instance = s.startInstance()
	s.failARead()
	s.write("borrower.yaml", strings.Replace(readFile(c.t, c.dir+"/borrower.yaml"), impatient, "", 1)) // for the upgrade
	return s
}

func (s *loans) startInstance() string {
	return s.skerry(s.agent, "instance", "start", "--runner", "borrower", "--image", "cold", "--timeout", "1h", "--label", "image=cold")
}

func (s *loans) failARead() {
	s.starved = s.skerry(s.agent, "sh", "--runner", "borrower", "--image", "cold", "--background", readPrograms+`; echo ready
		until [ -e down ]; do sleep 0.1; done; cat /data/failed >/dev/null || echo unreadable
		until [ -e upgraded ]; do sleep 0.1; done`)
	s.await("ready", s.agent, "exec", "logs", s.starved)
	s.stopLast() // the lender
	s.skerry(s.agent, "sh", "--concurrent", "touch down")
	s.await("unreadable", s.agent, "exec", "logs", s.starved)
	s.start("runnerd", "lender")
}

func (s *loans) records() map[string]any {
	s.await(`(?s)"runners": *\[[^]]*"lender"`, s.agent, "image", "list", "--json")
	s.await(`"incompleteOn": *\[\s*"borrower"`, s.agent, "image", "list", "--json")
	values := map[string]any{}
	s.report(values, "ola", s.agent, "image list")
	maps.DeleteFunc(values, func(path string, _ any) bool { return measured.MatchString(path) })
	return values
}

func (s *loans) use() {
	s.skerry(s.agent, "sh", "--concurrent", "touch upgraded")
	s.wantMarked(s.agent, s.starved, "image_unavailable", "could not be loaded")

	s.wantFile(s.instance, "running")
	s.wantFile(s.startInstance(), "new")
	s.expect(`"incompleteOn"`, s.agent, "image", "list", "--json")

	// A snapshot that may not use the lender completes the image. The runner then builds the index again, and compares it with the release's.
	confined := s.skerry(s.admin, "token", "create", "--agent", "ola", "--runner-scope", "borrower")
	s.skerry(confined, "instance", "snapshot", s.instance, "--name", "whole")
	waittest.Until(s.t, "the image is unpacked", func() bool {
		found, _ := filepath.Glob(s.dir + "/borrower/images/*/*.index/outcome.json")
		return len(found) > 0
	})
	s.wantFile(s.instance, "completed")
	if shown := s.skerry(s.agent, "instance", "list", "--json"); strings.Contains(shown, `"fault"`) {
		s.t.Errorf("an instance has a fault: %s", shown)
	}
	s.skerry(s.agent, "instance", "delete", "--label", "image=cold")
}

func (s *loans) wantFile(instance, name string) {
	s.t.Helper()
	s.expect(fmt.Sprintf("^%x ", sha256.Sum256([]byte(content(name)))), s.agent, "sh", "--instance", instance, "sha256sum /data/"+name)
}

// restore has nothing to do, because a coordinator's backup has none of this.
func (*loans) restore() {}
