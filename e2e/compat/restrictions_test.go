package compat

import (
	"encoding/json"
	"maps"

	"skerry.internal/internal/testkit/imagetest"
)

// restrictions names a stopped instance with the settings for which the journal has version 3.
type restrictions struct {
	*cluster
	agent    string // token
	instance string
}

func populateRestrictions(c *cluster) scenario {
	s := &restrictions{cluster: c}
	s.agent = c.skerry(c.admin, "token", "create", "--agent", "max")
	c.abandonOnFailure("max")
	c.skerry(s.agent, "image", "load", "--runner", "r1", "--name", "box", imagetest.Bash(c.t).ArchiveFile(c.t, "box"))
	// Only the Docker listener has options for these.
	docker := c.listenForDocker(c.t, s.agent)
	docker.call("POST /containers/create?name=restricted", docker.encode(map[string]any{
		"Image": "box", "Cmd": []string{"bash", "-c", "echo $$ $(grep NoNewPrivs /proc/self/status) >> /runs; cat /runs"},
		"HostConfig": json.RawMessage(`{"PidsLimit": 50, "SecurityOpt": ["no-new-privileges"]}`),
	}))
	docker.call("POST /containers/restricted/start", "")
	docker.wait("restricted")
	docker.stop()
	s.instance = s.expect(`in_\w+`, s.agent, "instance", "list", "--label", "docker.name=restricted")
	s.await(`"state": *"stopped"`, s.agent, "instance", "show", s.instance, "--json")
	return s
}

func (s *restrictions) records() map[string]any {
	values := map[string]any{}
	s.report(values, "max", s.agent, "instance list")
	maps.DeleteFunc(values, func(path string, _ any) bool { return measured.MatchString(path) })
	return values
}

// use resumes without a listener, so the settings come from the journal.
func (s *restrictions) use() {
	s.skerry(s.agent, "instance", "resume", s.instance)
	s.skerry(s.agent, "instance", "wait", s.instance)
	s.expect(`"maxProcesses": *50\b`, s.agent, "instance", "show", s.instance, "--json")
	s.expect(`^1 NoNewPrivs: 1\n1 NoNewPrivs: 1$`, s.agent, "instance", "logs", s.instance)
	s.skerry(s.agent, "instance", "delete", s.instance)
}

// restore has nothing to do, because a coordinator's backup has none of this.
func (*restrictions) restore() {}
