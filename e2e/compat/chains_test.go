package compat

import (
	"os/exec"
	"regexp"
)

const (
	makeReport = `mkdir -p report/empty; sort -r numbers > report/table; echo true > report/run; chmod 755 report/run; ln -s table report/link`
	listReport = `find . -mindepth 1 -printf '%p %y %l\n' | sort; cat table; test -x run`
	wantReport = "./empty d \n./link l table\n./run f \n./table f \n3\n2\n1"
)

// chains names what a release wrote with Raft command version 12: a directory artifact whose chain
// is shared, and a rerun from its sources that waits for a chip during the upgrade.
type chains struct {
	*cluster
	name             string // of the project, the runner and the first agent
	agent, colleague string // tokens
	holder, rerun    string // the execution that has the chip, and the rerun that waits for it
}

func populateChains(c *cluster, round string) scenario {
	s := &chains{cluster: c, name: "chains-" + round}
	c.join(s.name, c.skerry(c.admin, "cluster", "join-token", "--runner"), "npu: {drivers: [fake], fake: 1}")
	c.await(s.name+` +up`, c.admin, "runner", "list")
	s.agent = c.skerry(c.admin, "token", "create", "--agent", s.name, "--project", s.name)
	s.colleague = c.skerry(c.admin, "token", "create", "--agent", s.name+"-colleague", "--project", s.name)
	c.abandonOnFailure(s.name)
	c.abandonOnFailure(s.name + "-colleague")

	c.skerry(s.agent, "sh", "--runner", s.name, "echo 3 > count")
	c.skerry(s.agent, "sh", "--npu", "1", "seq $(cat count) > numbers")
	c.skerry(s.agent, "sh", makeReport)
	c.skerry(s.agent, "artifact", "declare", "report")
	c.skerry(s.agent, "artifact", "recipe", "report", "--share", "--with-chain")
	c.skerry(s.agent, "sh", "rm -r count numbers report")
	s.beginRerun()
	return s
}

// beginRerun returns when the first step has ended and the second waits.
func (s *chains) beginRerun() {
	s.holder = s.skerry(s.colleague, "sh", "--runner", s.name, "--npu", "1", "--background", "echo holding; sleep 3600")
	s.await("holding", s.colleague, "exec", "logs", s.holder)
	out, _ := s.command(s.agent, "artifact", "rerun", "report", "--from-sources", "--runner", s.name, "--wait", "1ms").CombinedOutput() // it exits with 124
	s.rerun = regexp.MustCompile(`rerun-\w+`).FindString(string(out))
	if s.rerun == "" {
		s.t.Fatalf("no rerun has begun: %s", out)
	}
	s.await(`queued.*`+s.rerun+`.*waits for devices`, s.admin, "exec", "list", "--everybody")
}

func (s *chains) records() map[string]any {
	values := map[string]any{}
	s.report(values, s.name, s.colleague, "artifact show report", "artifact recipe report")
	return values
}

func (s *chains) use() {
	const same = `(?s)the bytes are the same.*from the sources; steps: 3, commands run: 3`
	s.skerry(s.colleague, "exec", "cancel", s.holder)
	s.expect(same, s.agent, "artifact", "rerun", "--id", s.rerun)
	s.expect(same, s.colleague, "artifact", "rerun", "report", "--from-sources")
	s.wantReport(s.colleague)
}

// wantReport reads the directory artifact in both ways.
func (c *cluster) wantReport(token string) {
	c.t.Helper()
	c.skerry(token, "artifact", "copy", "report", "--to", "copy")
	if got := c.skerry(token, "sh", "cd copy; "+listReport); got != wantReport {
		c.t.Errorf("the copied artifact has:\n%s", got)
	}
	dir := c.t.TempDir()
	get := c.command(token, "artifact", "get", "report", "-o", dir+"/report")
	get.Env = append(get.Env, "HOME="+dir)
	output(c.t, get)
	list := exec.Command("sh", "-ec", listReport)
	list.Dir = dir + "/report"
	if got := output(c.t, list); got != wantReport+"\n" {
		c.t.Errorf("the downloaded artifact has:\n%s", got)
	}
}

// restore has nothing to do, because backups has the chain that a restore brings back.
func (*chains) restore() {}
