package compat

import (
	"maps"

	"skerry.internal/internal/testkit/imagetest"
)

// imageNames names what a release wrote with Raft command version 11: a name that has moved to
// another runner's image, and a deleted name.
type imageNames struct {
	*cluster
	name, agent string // an agent's name and token
}

func populateImageNames(c *cluster, round string) scenario {
	s := &imageNames{cluster: c, name: "names-" + round}
	s.agent = c.skerry(c.admin, "token", "create", "--agent", s.name)
	s.load("r1", "app", "first")
	c.skerry(s.agent, "image", "tag", "app", "kept")
	c.skerry(s.agent, "image", "tag", "app", "deleted")
	s.load("r2", "app", "second")
	c.skerry(s.agent, "image", "delete", "deleted")
	return s
}

func (s *imageNames) load(runner, name, version string) {
	image := imagetest.Bash(s.t).With(s.t, imagetest.Text("version", 0o644, version))
	s.skerry(s.agent, "image", "load", "--runner", runner, "--name", name, image.ArchiveFile(s.t, name))
}

func (s *imageNames) records() map[string]any {
	s.await(`(?s)"r1".*"r2"|"r2".*"r1"`, s.agent, "image", "list", "--json")
	values := map[string]any{}
	s.report(values, s.name, s.agent, "image list")
	maps.DeleteFunc(values, func(path string, _ any) bool { return measured.MatchString(path) })
	return values
}

func (s *imageNames) use() {
	version := func(image string) []string { return []string{"sh", "--runner", "r1", "--image", image, "cat /version"} }
	s.expect("^second$", s.agent, version("app")...)
	s.expect("^first$", s.agent, version("kept")...)
	s.refused("deleted", s.agent, version("deleted")...)
	s.skerry(s.agent, "image", "tag", "kept", "app")
	s.expect("^first$", s.agent, version("app")...)
}

// restore has nothing to do, because backups has the names that a restore brings back.
func (*imageNames) restore() {}
