package compat

import (
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/releasetest"
)

const (
	makeTree = `mkdir -p tree/empty; cd tree; echo one > note; seq 500000 > chunked; ln -s note link; ln chunked hard; echo true > run; chmod 750 run`
	listTree = `cd tree; find . -printf '%p %y %m %l\n' | sort; sha256sum note chunked hard; stat -c '%h %Y' hard`
	// makeWheel builds a package offline.
	makeWheel = `d=mine-1.0.dist-info; mkdir $d; echo 'VALUE = 42' > mine.py; touch $d/RECORD
printf 'Metadata-Version: 2.1\nName: mine\nVersion: 1.0\n' > $d/METADATA
printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' > $d/WHEEL
python3 -m zipfile -c mine-1.0-py3-none-any.whl mine.py $d; rm -r mine.py $d`
	runOnce = `echo ran >> count; cat count`
)

// stored names what the release wrote.
type stored struct {
	*cluster
	agent, revoked                        string // tokens
	workspace, execution, env, timer      string // ids
	firstTree, firstSnapshot, oldRevision string
}

// scenario is a group of features, with the data that a release wrote for them.
type scenario interface {
	// records returns what must be reported unchanged after the upgrade, by JSON path.
	records() map[string]any
	// use continues to work with the data.
	use()
	// restore restores the backup that the release saved.
	restore()
}

// scenarios has the features of each release, in the order of testdata/releases.
// A release writes its own and those of all earlier releases. A function returns nil if the host cannot run its scenario.
var scenarios = [][]func(*cluster) scenario{{populate}, {populateShared}, {populateMachines}, {populateServices, populateContainers},
	{populateResults, populateMounts, populatePersonal}, {populateRestrictions, populateHostPorts, populateLoans},
	{populateReplicated, populateBackups, populateReimaged, populateAbandoned}}

// firstWithGangs is the index of the first release that accepts hostNetwork.
const firstWithGangs = 2

// firstWithBuildRecords is the index of the first release whose daemons record builds.
const firstWithBuildRecords = 3

// firstWithMounts is the index of the first release that mounts binds.
const firstWithMounts = 4

// firstWithAuthors is the index of the first release that traces a file to the command that made its content.
const firstWithAuthors = 5

// firstWithSyncRecords2 is the index of the first release that writes version 2 of the sync records.
const firstWithSyncRecords2 = 5

// firstWithChains is the index of the first release with Raft command versions 10 to 12, and with chains in its recipes.
const firstWithChains = 6

func TestReleasedDataOpensWhole(t *testing.T) {
	t.Parallel()
	releases := lines(readFile(t, "testdata/releases"))
	if len(releases) != len(scenarios) {
		t.Fatalf("%d releases have %d scenarios; add one for the new release", len(releases), len(scenarios))
	}
	for i, release := range releases {
		t.Run(release[:7], func(t *testing.T) {
			t.Parallel()
			var more map[string]string
			if i >= firstWithGangs {
				more = map[string]string{"r1": hostNetwork, "r2": hostNetwork}
			}
			home := newHome(t)
			if i >= firstWithMounts {
				more["r1"] += fmt.Sprintf("\nbinds: {trees: [%q]}", home)
			}
			if i >= firstWithChains {
				more["c1"] = "snapshots: {interval: 0s}" // the first, after five minutes, would cover the log that the upgrade must apply
			}
			c := newCluster(t, releasetest.Binaries(t, repository, release), more)
			c.release, c.home = i, home
			checkUpgrade(c, slices.Concat(scenarios[:i+1]...))
		})
	}
}

func checkUpgrade(c *cluster, writers []func(*cluster) scenario) {
	var written []scenario
	for _, write := range writers {
		if s := write(c); s != nil {
			written = append(written, s)
		}
	}
	records := func() map[string]any {
		all := map[string]any{}
		for _, s := range written {
			maps.Copy(all, s.records())
		}
		return all
	}
	before := records()
	if c.release >= firstWithChains {
		c.stop()
		c.wantReplicated()
	}
	c.upgrade(currentBinaries(c.t))
	after := records()
	for path, want := range before {
		if after[path] != want {
			c.t.Errorf("%s = %v, was %v before the upgrade", path, after[path], want)
		}
	}
	for _, s := range written {
		s.use()
	}
	// Last, because a restore disconnects the runners.
	for _, s := range slices.Backward(written) {
		s.restore()
	}
	c.stop()
	for _, runner := range c.runners {
		output(c.t, exec.Command(filepath.Join(c.bin, "runnerd"), "cas", "verify", "--store", filepath.Join(c.dir, runner, "cas")))
	}
}

func populate(c *cluster) scenario {
	s := &stored{cluster: c}
	s.agent = c.skerry(c.admin, "token", "create", "--agent", "ann", "--project", "science", "--expires", "24h")
	s.revoked = c.skerry(s.agent, "token", "create", "--agent", "child", "--permission", "shell")
	c.skerry(s.agent, "sh", "--runner", "r1", makeTree)
	s.firstTree = c.skerry(s.agent, "sh", listTree)
	s.firstSnapshot = c.expect(`sha256:\w{64}`, s.agent, "workspace", "history", "--json")
	s.workspace = c.expect(`ws_\w+`, s.agent, "workspace", "list")
	c.skerry(s.agent, "artifact", "declare", "tree/note")
	s.timer = c.expect(`tm_\w+`, s.agent, "timer", "create", "--after", "24h", "pending")
	// The state so far is read back from a Raft snapshot, the rest from the log.
	c.skerry(c.admin, "cluster", "snapshot", c.dir+"/backup")

	c.skerry(c.admin, "token", "revoke", "tk_"+strings.Split(s.revoked, "_")[1])
	c.skerry(s.agent, "timer", "create", "--after", "1ms", "fired")
	c.skerry(s.agent, "sh", "rm -r tree/*; echo two > tree/note; "+makeWheel)
	c.skerry(s.agent, "artifact", "declare", "tree/note")
	s.execution = c.expect(`ex_\w+`, s.agent, "sh", "--json", "--idempotency-key", "once", runOnce)
	s.env = c.expect(`env_\w+`, s.agent, "env", "create", "--name", "py", "--language", "python", "--quiet", "--json")
	s.oldRevision = c.expect(`rev_\w+`, s.agent, "env", "history", s.env)
	c.skerry(s.agent, "env", "install", s.env, "./mine-1.0-py3-none-any.whl", "--quiet")
	c.skerry(c.admin, "sh", "--runner", "r2", "echo other > file")
	c.await("fired", s.agent, "inbox", "--keep")
	return s
}

func (s *stored) records() map[string]any {
	values := map[string]any{}
	s.report(values, "ann", s.agent, "token list", "agent list", "timer list", "workspace history", "file ls", "file history tree/note",
		"exec list", "exec status "+s.execution, "env list", "env history "+s.env, "artifact show note")
	return values
}

// report adds every value that the commands print for a caller.
func (c *cluster) report(into map[string]any, caller, token string, commands ...string) {
	for _, command := range commands {
		var response any
		check(c.t, json.Unmarshal([]byte(c.skerry(token, append(strings.Fields(command), "--json")...)), &response))
		known := len(into)
		if flatten(into, caller+": "+command+": ", response); len(into) == known {
			c.t.Errorf("skerry %s reports nothing to %s", command, caller)
		}
	}
}

// flatten stores the scalars of a decoded document under their paths.
func flatten(into map[string]any, path string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for key, child := range value {
			flatten(into, path+"."+key, child)
		}
	case []any:
		for i, child := range value {
			flatten(into, fmt.Sprintf("%s[%d]", path, i), child)
		}
	default:
		into[path] = value
	}
}

func (s *stored) use() {
	s.useWorkspace()
	s.useRecords()
}

func (s *stored) useWorkspace() {
	s.expect(s.workspace+` +r1 +ready`, s.agent, "workspace", "list")
	s.expect(`^other$`, s.admin, "sh", "cat file")
	s.expect(`^ran$`, s.agent, "exec", "logs", s.execution)
	s.expect(s.execution, s.agent, "sh", "--json", "--idempotency-key", "once", runOnce)
	s.expect(`^ran\ntwo$`, s.agent, "sh", "cat count tree/note; echo three > tree/note")
	s.expect(`^three$`, s.agent, "file", "cat", "tree/note")
	s.expect(`note +3 `, s.agent, "artifact", "declare", "tree/note")
	s.skerry(s.agent, "workspace", "restore", s.firstSnapshot)
	if got := s.skerry(s.agent, "sh", listTree); got != s.firstTree {
		s.t.Errorf("restored tree:\n%s\nwant:\n%s", got, s.firstTree)
	}
}

func (s *stored) useRecords() {
	s.expect(`^one$`, s.agent, "artifact", "read", "note", "--version", "1")
	s.expect(`^two$`, s.agent, "artifact", "read", "note", "--version", "2")
	const use = `python -c 'import mine; print(mine.VALUE)' 2>&1 || true`
	s.expect(`^42$`, s.agent, "sh", "--env", s.env, use)
	s.skerry(s.agent, "env", "rollback", s.env, s.oldRevision)
	s.expect(`No module named 'mine'`, s.agent, "sh", "--env", s.env, use)
	s.expect("fired", s.agent, "inbox")
	s.skerry(s.agent, "timer", "cancel", s.timer)
	s.refused("UNAUTHENTICATED", s.revoked, "token", "show")
}

// restore brings the timer back.
func (s *stored) restore() {
	s.skerry(s.admin, "cluster", "restore", s.dir+"/backup")
	s.await(s.timer, s.agent, "timer", "list")
}
