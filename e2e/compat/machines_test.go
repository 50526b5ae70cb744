package compat

import (
	"maps"
	"regexp"
	"strings"

	"skerry.internal/e2e/internal/e2btest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/waittest"
)

// hostNetwork is the policy that gangs need, as runner configuration.
const hostNetwork = "network: {policies: {fabric: {host: true, interface: lo}}}"

// machines names what a release wrote with instances, images, E2B's templates and gangs.
// Its supervisors keep two instances, a command and a gang running through the upgrade.
type machines struct {
	*cluster
	agent                                 string // token
	running, paused, stopped              string // instances
	waiting, finishedGang, unfinishedGang string // executions
	sandbox                               e2btest.Sandbox
	buildStatus, failedStatus             string // routes
}

func populateMachines(c *cluster) scenario {
	s := &machines{cluster: c}
	s.agent = c.skerry(c.admin, "token", "create", "--agent", "gil", "--project", "eval", "--network", "fabric")
	c.abandonOnFailure("gil")
	c.skerry(s.agent, "sh", "--runner", "r1", "echo shared > file")
	c.skerry(s.agent, "image", "load", "--runner", "r1", "--name", "box", imagetest.Bash(c.t).ArchiveFile(c.t, "box"))
	s.writeInstances()
	s.writeTemplates()
	if c.release < firstWithBuildRecords {
		s.buildWithCurrentClients()
	}
	s.writeGangs()
	return s
}

func (s *machines) start(image string) string {
	return s.skerry(s.agent, "instance", "start", "--runner", "r1", "--image", image, "--timeout", "1h", "--label", "run=42")
}

func (s *machines) writeInstances() {
	s.stopped = s.start("box")
	s.skerry(s.agent, "sh", "--instance", s.stopped, "echo one > /note; chown app /note; rm /etc/os-release; mv /home/app /home/moved")
	s.skerry(s.agent, "instance", "snapshot", s.stopped, "--name", "task:ready")
	s.skerry(s.agent, "sh", "--instance", s.stopped, "echo two >> /note")
	s.skerry(s.agent, "instance", "stop", s.stopped)

	s.paused = s.start("box")
	s.skerry(s.agent, "sh", "--instance", s.paused, "sleep 3600 & echo $! > /pid")
	s.skerry(s.agent, "instance", "pause", s.paused)

	s.running = s.start("task:ready")
	s.skerry(s.agent, "sh", "--instance", s.running, "mkfifo /gate")
	s.waiting = s.skerry(s.agent, "sh", "--instance", s.running, "--background", "echo before; cat /gate")
	s.await("before", s.agent, "exec", "logs", s.waiting)
}

func (s *machines) writeTemplates() {
	l := s.listen(s.agent)
	build := func(name, recipe string) (statusRoute string) {
		var b struct{ TemplateID, BuildID, Status string }
		l.call("POST /v3/templates", `{"name": "`+name+`"}`, &b)
		path := "/templates/" + b.TemplateID + "/builds/" + b.BuildID
		l.call("POST /v2"+path, recipe, nil)
		waittest.Until(s.t, "the build of "+name+" ends", func() bool {
			l.call("GET "+path+"/status", "", &b)
			return b.Status != "building"
		})
		return "GET " + path + "/status"
	}
	s.buildStatus = build("app:v1", `{"fromImage": "box", "startCmd": "echo started > /tmp/start", "readyCmd": "test -s /tmp/start",
		"steps": [{"type": "ENV", "args": ["MODE", "eval"]}, {"type": "RUN", "args": ["echo built > built"]}]}`)
	s.failedStatus = build("app:v2", `{"fromImage": "box", "steps": [{"type": "RUN", "args": ["echo broken; false"]}]}`)
	s.sandbox = l.create("app:v1")
	l.prints(s.sandbox, "echo own > own", "")
	l.call("POST /sandboxes/"+s.sandbox.SandboxID+"/snapshots", `{"name": "saved"}`, nil)
}

// buildWithCurrentClients uses the release's daemons, which have no build records.
func (s *machines) buildWithCurrentClients() {
	released := s.bin
	s.bin = currentBinaries(s.t)
	defer func() { s.bin = released }()
	const tooOld = "too old for build records"
	s.write("Dockerfile", "FROM box\nENV A=1\n")
	if out, err := s.command(s.agent, "image", "build", s.dir).CombinedOutput(); err != nil || !strings.Contains(string(out), tooOld) {
		s.t.Errorf("image build: %v: %s", err, out)
	}
	l := s.listen(s.agent)
	l.call(s.buildStatus, "", nil)
	l.call("GET /templates/app/builds", "", nil)
	if err := l.harness().Call("POST /v3/templates", `{"name": "new"}`, nil); err == nil || !strings.Contains(err.Error(), tooOld) {
		s.t.Errorf("a new template: %v", err)
	}
}

func (s *machines) writeGangs() {
	gang := []string{"sh", "--nodes", "2", "--network", "fabric", "--background"}
	s.finishedGang = s.skerry(s.agent, append(gang, "cat file")...)
	s.await(`completed`, s.agent, "exec", "list", "--limit", "1")
	s.unfinishedGang = s.skerry(s.agent, append(gang, "echo waiting; sleep 3600")...)
	s.await(`(?s)waiting.*waiting`, s.agent, "exec", "logs", s.unfinishedGang)
}

// measured matches what a runner measures again after a restart, or keeps only in memory.
// The times of a start are stored only with the next change of the instance.
var measured = regexp.MustCompile(`instance list: .*\.(diskBytes|startTimes\.\w+)$|image list: .*\.lastUsed$`)

func (s *machines) records() map[string]any {
	values := map[string]any{}
	s.report(values, "gil", s.agent, "instance list", "image list", "exec status "+s.finishedGang)
	l := s.listen(s.agent)
	for _, route := range []string{"GET /v2/sandboxes", "GET /v2/templates", "GET /templates/app/tags", "GET /templates/app/builds", "GET /snapshots", s.buildStatus, s.failedStatus} {
		var response any
		l.call(route, "", &response)
		known := len(values)
		if flatten(values, route+": ", response); len(values) == known {
			s.t.Errorf("%s reports nothing", route)
		}
	}
	maps.DeleteFunc(values, func(path string, _ any) bool { return measured.MatchString(path) })
	return values
}

func (s *machines) use() {
	s.useInstances()
	s.useTemplates()
	s.useGangs()
	s.skerry(s.agent, "instance", "delete", "--label", "run=42")
}

func (s *machines) useInstances() {
	const show = "cat /note; ls /home; test ! -e /etc/os-release"
	s.skerry(s.agent, "sh", "--instance", s.running, "echo after > /gate")
	s.expect(`^before\nafter$`, s.agent, "exec", "logs", "--follow", s.waiting)
	s.expect(`"state": *"completed"`, s.agent, "exec", "status", s.waiting, "--json")
	s.write("input", "copied\n")
	s.skerry(s.agent, "instance", "cp", s.dir+"/input", s.running+":/input")
	s.skerry(s.agent, "instance", "snapshot", s.running, "--name", "task:later")
	s.expect(`^copied\none\nmoved$`, s.agent, "sh", "--instance", s.start("task:later"), "cat /input; "+show)

	s.skerry(s.agent, "instance", "resume", s.paused)
	s.skerry(s.agent, "sh", "--instance", s.paused, "kill $(cat /pid)")
	s.skerry(s.agent, "instance", "resume", s.stopped)
	s.expect(`^one\ntwo\nmoved$`, s.agent, "sh", "--instance", s.stopped, show)
}

func (s *machines) useTemplates() {
	l := s.listen(s.agent)
	// The access token is from the release's listener.
	l.prints(s.sandbox, "cat built own /tmp/start; echo $MODE", "built\nown\nstarted\neval\n")
	l.prints(l.create("app:v1"), "cat built /tmp/start; echo $MODE", "built\nstarted\neval\n")
	l.prints(l.create("saved"), "cat own", "own\n")
	var build struct{ Status string }
	l.call(s.buildStatus, "", &build)
	if build.Status != "ready" {
		s.t.Errorf("the release's build is %q", build.Status)
	}
}

func (s *machines) useGangs() {
	for _, rank := range strings.Fields("0 1") {
		s.expect(`\[rank `+rank+`\] shared`, s.agent, "exec", "logs", s.finishedGang)
	}
	s.expect(`"state": *"running"`, s.agent, "exec", "status", s.unfinishedGang, "--json")
	s.skerry(s.agent, "exec", "cancel", s.unfinishedGang)
	s.expect(`(?s)shared.*shared`, s.agent, "sh", "--nodes", "2", "--network", "fabric", "cat file")
}

// restore has nothing to do, because a coordinator's backup has none of this.
func (*machines) restore() {}
