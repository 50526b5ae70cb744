package compat

import "strings"

// visits names what a release wrote with Raft command version 10: a workspace that is on a visit during
// the upgrade, one that has returned and left a copy, and a fork that makes no visits.
type visits struct {
	*cluster
	visited                  string // a runner
	visitor, returned, stays string // tokens
	running                  string // an execution
}

func populateVisits(c *cluster, round string) scenario {
	s := &visits{cluster: c, visited: "visited-" + round}
	c.join(s.visited, c.skerry(c.admin, "cluster", "join-token", "--runner"), "labels: {site: "+round+"}\n"+hostNetwork)
	c.await(s.visited+` +up`, c.admin, "runner", "list")
	s.visitor = s.agentOnR1("visitor-" + round)
	s.returned = s.agentOnR1("returned-" + round)
	s.stays = c.skerry(s.returned, "agent", "fork", "stays-"+round, "--runner", "r1")

	c.skerry(s.returned, s.visit("echo visit >> log")...)
	s.running = c.skerry(s.visitor, s.visit("--background", "echo visit >> log; echo before; until [ -e go ]; do sleep 0.1; done; cat log")...)
	c.await("before", s.visitor, "exec", "logs", s.running)
	s.awaitHome(s.returned)
	return s
}

func (s *visits) agentOnR1(name string) string {
	token := s.skerry(s.admin, "token", "create", "--agent", name)
	s.abandonOnFailure(name)
	s.skerry(token, "sh", "--runner", "r1", "echo home > log")
	return token
}

// visit returns the arguments of a command that only the visited runner can run.
func (s *visits) visit(args ...string) []string {
	return append([]string{"sh", "--runner-label", "site=" + strings.TrimPrefix(s.visited, "visited-")}, args...)
}

func (s *visits) awaitHome(token string) {
	s.await(`^[^\n]*\nws_\w+ +r1 +ready`, token, "workspace", "list")
}

func (s *visits) records() map[string]any {
	s.await(`r1 \(visiting `+s.visited+`\)`, s.visitor, "workspace", "list")
	values := map[string]any{}
	s.report(values, "returned from "+s.visited, s.returned, "workspace history", "exec list")
	return values
}

func (s *visits) use() {
	s.skerry(s.visitor, "sh", "--concurrent", "touch go")
	s.expect(`^before\nhome\nvisit$`, s.visitor, "exec", "logs", "--follow", s.running)
	s.awaitHome(s.visitor)
	s.expect(`^home\nvisit$`, s.visitor, "sh", "--runner", "r1", "cat log")

	// Only the state says that visits are on, because no configuration has the key.
	s.expect(`^home\nvisit$`, s.returned, s.visit("cat log")...)
	s.refused("placed on that runner", s.stays, s.visit("true")...)
	s.awaitHome(s.returned)
}

// restore has nothing to do, because a restore keeps the current locations of workspaces.
func (*visits) restore() {}
