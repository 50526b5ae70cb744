package compat

import (
	"encoding/json"
	"maps"
	"os"
	"regexp"
	"strings"
	"time"
)

// shared names what a release wrote with the features of a shared cluster: forks,
// skills, tool records, quotas, usage, deletions, pools and the audit log.
type shared struct {
	*cluster
	parent, restricted, fork, limited, deleted, pooled string // tokens
	env, deletion, held                                string // ids
	pilot                                              struct{ JoinToken string }
	pilotName                                          string
	usage                                              string // the command that lists the usage of the fork
	anchor, until                                      string // the end of the release's audit log
}

func populateShared(c *cluster) scenario {
	day := func(offset int) string { return time.Now().UTC().AddDate(0, 0, offset).Format(time.DateOnly) }
	s := &shared{cluster: c, usage: "usage --agent trial --from " + day(-1) + " --through " + day(1)}
	s.writeFork()
	s.writeSkills()
	s.writeQuotas()
	s.writeDeletions()
	s.writePool()
	// The state so far is read back from a Raft snapshot, the rest from the log.
	c.skerry(c.admin, "cluster", "snapshot", c.dir+"/shared-backup")

	c.skerry(s.parent, "agent", "fork", "late", "--runner", "r2")
	c.skerry(c.admin, "quota", "set", "--project", "lab", "--device-hours", "7", "--storage", "1TiB")
	c.skerry(c.admin, "agent", "purge", "late", "--yes")
	c.call("PoolService/UpdatePool", `{"spec": {"name": "spare", "maxPilots": 2, "labels": {"rack": "b"}}}`)
	s.addSkill("third", "--draft")
	s.awaitUsage("2")
	s.anchor = c.expect(`c1/calls:\d+:\w+`, c.admin, "audit", "verify")
	s.until = time.Now().Format(time.RFC3339Nano)
	return s
}

func (s *shared) agent(name string, flags ...string) string {
	return s.skerry(s.admin, append([]string{"token", "create", "--agent", name, "--project", "lab"}, flags...)...)
}

// awaitUsage waits until the fork's runner has reported a number of executions.
func (s *shared) awaitUsage(executions string) {
	s.await(`"executions": *"`+executions+`"`, s.parent, strings.Fields(s.usage+" --json")...)
}

func (s *shared) writeFork() {
	s.parent = s.agent("bea")
	s.restricted = s.agent("bea", "--deny-tool", "write_file")
	s.skerry(s.parent, "sh", "--runner", "r1", "echo inherited > file")
	s.skerry(s.parent, "agent", "defaults", "--shell-mode", "plain")
	s.skerry(s.parent, "mcp", "call", "update_plan", `{"plan": [{"step": "count the otters", "status": "pending"}]}`)
	s.env = s.expect(`env_\w+`, s.parent, "env", "create", "--name", "py", "--language", "python", "--quiet", "--json")
	s.fork = s.skerry(s.parent, "agent", "fork", "trial")
	s.skerry(s.fork, "sh", "echo own >> file")
	s.skerry(s.fork, "sh", "cp file copy")
}

func (s *shared) writeSkills() {
	check(s.t, os.Mkdir(s.dir+"/plot", 0o700))
	s.addSkill("first")
	s.addSkill("second")
}

func (s *shared) addSkill(text string, flags ...string) {
	s.write("plot/SKILL.md", "---\nname: plot\ndescription: Draws figures.\n---\n"+text+"\n")
	s.skerry(s.admin, append([]string{"skill", "add", s.dir + "/plot", "--project", "lab"}, flags...)...)
}

func (s *shared) writeQuotas() {
	s.limited = s.agent("cal")
	s.skerry(s.limited, "sh", "--runner", "r2", "seq 1000 > file")
	s.skerry(s.admin, "quota", "set", "--agent", "cal", "--storage", "100", "--cpu-hours", "5", "--period", "week")
	s.await(`"storageBytes": *"3893"`, s.limited, "quota", "list", "--json")
}

// writeDeletions leaves one deletion pending and completes another.
func (s *shared) writeDeletions() {
	s.deleted = s.agent("dan")
	workspace := s.expect(`ws_\w+`, s.deleted, "sh", "--json", "--runner", "r2", "echo kept > file")
	s.skerry(s.admin, "workspace", "delete", workspace, "--yes")
	s.deletion = s.expect(`del_\w+`, s.admin, "deletion", "list")
	s.skerry(s.agent("eve"), "sh", "--runner", "r2", "echo erased > file")
	s.skerry(s.admin, "agent", "purge", "eve", "--yes", "--undo-period", "0")
	s.await(`^[^\n]*\n[^\n]*`+s.deletion+`[^\n]*$`, s.admin, "deletion", "list")
}

// writePool leaves a command on a storage runner, waiting for a pilot that has not started.
func (s *shared) writePool() {
	s.join("store", s.skerry(s.admin, "cluster", "join-token", "--runner"), "storage_only: true")
	s.await(`store +up`, s.admin, "runner", "list")
	s.call("PoolService/UpdatePool", `{"spec": {"name": "cpu", "maxPilots": 2, "slots": 2}}`)
	ended := pilotName.FindString(s.call("PoolService/CreatePilot", `{"pool": "cpu"}`))
	s.call("PoolService/EndPilot", `{"pilot": "`+ended+`", "gone": true}`)
	created := s.call("PoolService/CreatePilot", `{"pool": "cpu"}`)
	check(s.t, json.Unmarshal([]byte(created), &s.pilot))
	s.pilotName = pilotName.FindString(created)
	s.pooled = s.agent("fay")
	s.write("input", "stored\n")
	s.skerry(s.pooled, "file", "put", "--runner", "store", s.dir+"/input", "input")
	s.held = s.skerry(s.pooled, "sh", "--background", "cat input")
}

// transient matches what only the leader's memory has, and the state of quotas, which
// follows the clock and the runners' reports.
var transient = regexp.MustCompile(`\.(provisionerSeen|waitingFor|waiting|demand)$|quota list: .*\]\.(used|resets|exceeded)`)

func (s *shared) records() map[string]any {
	values := map[string]any{}
	s.report(values, "admin", s.admin, "agent list", "quota list", "deletion list", "slurm status", "skill list --project lab",
		"audit --limit 1000 --until "+s.until)
	s.report(values, "bea", s.parent, "token list", "agent defaults", s.usage)
	s.report(values, "trial", s.fork, "workspace history", "file ls", "env list", "agent defaults")
	s.report(values, "fay", s.pooled, "exec list", "file ls")
	maps.DeleteFunc(values, func(path string, _ any) bool { return transient.MatchString(path) })
	return values
}

func (s *shared) use() {
	s.useFork()
	s.useLimits()
	s.usePool()
	s.skerry(s.admin, "audit", "verify", "--anchor", s.anchor)
	s.expect(`UndoDeletion`, s.admin, "audit")
}

// restore brings the quota back.
func (s *shared) restore() {
	s.skerry(s.admin, "cluster", "restore", s.dir+"/shared-backup")
	s.await(`cal`, s.admin, "quota", "list")
}

func (s *shared) useFork() {
	// With the inherited plain shell, the command continues after false.
	s.expect(`^inherited\nown\n/opt/env$`, s.fork, "sh", "--env", s.env, `false; cat file; python -c 'import sys; print(sys.prefix)'`)
	s.awaitUsage("3")
	s.expect(`^inherited\nsecond$`, s.parent, "sh", "cat file; tail -n 1 /skills/plot/SKILL.md")
	s.expect(`-first\n\+second`, s.admin, "skill", "diff", "plot", "--project", "lab", "--from", "1", "--to", "2")
	s.skerry(s.admin, "skill", "publish", "plot", "--project", "lab")
	s.expect(`^third$`, s.parent, "sh", "tail -n 1 /skills/plot/SKILL.md")
	s.expect(`count the otters`, s.parent, "mcp", "call", "query_graph", `{"query": "otters"}`)
	s.refused("PERMISSION_DENIED", s.restricted, "mcp", "call", "write_file", `{"path": "new", "content": ""}`)
	s.expect(`inherited`, s.restricted, "mcp", "call", "read_file", `{"path": "file"}`)
}

func (s *shared) useLimits() {
	s.refused("QUOTA_EXCEEDED", s.limited, "sh", "touch more")
	s.skerry(s.admin, "quota", "unset", "all", "--agent", "cal")
	s.skerry(s.limited, "sh", "touch more")
	s.refused("DELETION_PENDING", s.deleted, "sh", "cat file")
	s.skerry(s.admin, "deletion", "undo", s.deletion)
	s.expect(`^kept$`, s.deleted, "sh", "cat file")
	if left := s.skerry(s.agent("eve"), "sh", "--runner", "r2", "ls"); strings.Contains(left, "file") {
		s.t.Errorf("the purged agent's files are back: %s", left)
	}
}

func (s *shared) usePool() {
	s.join(s.pilotName, s.pilot.JoinToken, "")
	s.await(`completed`, s.pooled, "exec", "status", s.held)
	s.expect(`^stored$`, s.pooled, "exec", "logs", s.held)
}
