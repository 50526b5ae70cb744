package compat

import (
	"maps"
	"os"
	"strings"

	"skerry.internal/internal/testkit/imagetest"
)

// services names what a release wrote with groups, main processes, named volumes, build records and layer trees.
type services struct {
	*cluster
	agent               string // token
	server, client, job string // instances
	build               string
}

// library is in the top layer of several images, so the runner's file pool has it once.
var library = strings.Repeat("shared\n", 100_000)

func populateServices(c *cluster) scenario {
	s := &services{cluster: c}
	s.agent = c.skerry(c.admin, "token", "create", "--agent", "hal")
	c.abandonOnFailure("hal")
	for _, name := range []string{"first", "second", "unused"} {
		s.load(name)
	}
	s.server = s.start("first", "--alias", "web", "--mount", "pages:/srv", "--", "httpd", "-f", "-p", "8000", "-h", "/srv")
	s.client = s.start("second")
	s.await("^first$", s.agent, "sh", "--instance", s.client, "wget -qO- web:8000/name || true")
	s.skerry(s.agent, "sh", "--instance", s.client, "echo own >> /library")
	s.job = s.start("second", "--mount", "results:/out", "--", "sh", "-c", "echo ran >> /out/count")
	s.skerry(s.agent, "instance", "wait", s.job)
	s.await("stopped", s.agent, "instance", "show", s.job)

	check(c.t, os.Mkdir(c.dir+"/context", 0o755))
	s.write("context/Dockerfile", "FROM first\nRUN echo step $((6 * 7)) | tee /built\n")
	s.skerry(s.agent, "image", "build", "--runner", "r1", "-t", "built", c.dir+"/context")
	s.build = s.expect(`bd_\w+`, s.agent, "image", "builds", "list")
	return s
}

func (s *services) load(name string) {
	image := imagetest.Bash(s.t).With(s.t, imagetest.Text("library", 0o644, library), imagetest.Text("srv/name", 0o644, name))
	s.skerry(s.agent, "image", "load", "--runner", "r1", "--name", name, image.ArchiveFile(s.t, name))
}

func (s *services) start(image string, args ...string) string {
	return s.skerry(s.agent, append([]string{"instance", "start", "--runner", "r1", "--timeout", "1h", "--group", "app", "--image", image}, args...)...)
}

func (s *services) records() map[string]any {
	values := map[string]any{}
	s.report(values, "hal", s.agent, "instance list", "image list", "volume list --named", "image builds list")
	maps.DeleteFunc(values, func(path string, _ any) bool { return measured.MatchString(path) })
	return values
}

func (s *services) use() {
	s.useGroup()
	s.useImages()
	s.skerry(s.agent, "instance", "delete", "--group", "app")
	s.skerry(s.agent, "volume", "delete", "pages")
}

func (s *services) useGroup() {
	s.expect(`^first$`, s.agent, "sh", "--instance", s.client, "wget -qO- web:8000/name")
	s.skerry(s.agent, "instance", "resume", s.job)
	s.skerry(s.agent, "instance", "wait", s.job)
	member := s.start("second", "--mount", "pages:/pages", "--mount", "results:/out")
	s.expect(`^ran\nran$`, s.agent, "sh", "--instance", member, "cp /out/count /pages; wget -qO- web:8000/count")
	s.skerry(s.agent, "instance", "stop", s.server)
	s.skerry(s.agent, "instance", "resume", s.server)
	s.await(`^ran\nran$`, s.agent, "sh", "--instance", s.client, "wget -qO- web:8000/count || true")
}

func (s *services) useImages() {
	const show = "uniq -c /library; cat /srv/name"
	s.expect(`^100000 shared\n +1 own\nsecond$`, s.agent, "sh", "--instance", s.client, show)
	s.load("later")
	s.skerry(s.agent, "image", "delete", "first")
	for _, image := range []string{"second", "unused", "later"} {
		s.expect(`^100000 shared\n`+image+`$`, s.agent, "sh", "--instance", s.start(image), show)
	}
	s.expect(`^step 42\n *100000 shared\nfirst$`, s.agent, "sh", "--runner", "r2", "--image", "built", "cat /built; "+show)
	s.expect(`step 42`, s.agent, "image", "builds", "logs", s.build)
}

// restore has nothing to do, because a coordinator's backup has none of this.
func (*services) restore() {}
