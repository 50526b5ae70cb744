package compat

import (
	"fmt"
	"os"

	"skerry.internal/internal/testkit/suitetest"
)

// reimaged is a coordinator that has lost its data. The release has found its cluster, and noted that in member.v1.
type reimaged struct{ *cluster }

const clusterExists = "cluster already exists"

func populateReimaged(c *cluster) scenario {
	s := reimaged{c}
	s.configure(fmt.Sprintf("join: ['%s']", c.endpoint))
	c.refusesToStart(c.bin+"/coordinator", "reimaged", clusterExists)
	return s
}

func (s reimaged) configure(clusterKeys string) {
	api, metrics := suitetest.FreeAddress(s.t), suitetest.FreeAddress(s.t)
	s.metrics["reimaged"] = "http://" + metrics
	s.write("reimaged.yaml", fmt.Sprintf("name: reimaged\ndata_dir: %s/reimaged\nmetrics_listen: %s\nlisten: %s\nadvertise: https://%[3]s\n"+
		"raft: {heartbeat_timeout: 2s, election_timeout: 2s}\ncluster: {listen: '%s', bootstrap: true, %s}\n", s.dir, metrics, api, suitetest.FreeAddress(s.t), clusterKeys))
}

func (s reimaged) records() map[string]any {
	return map[string]any{"member.v1": readFile(s.t, s.dir+"/reimaged/member.v1")}
}

// use names no other coordinator, so only the file prevents a second cluster.
func (s reimaged) use() {
	s.configure("join: []")
	s.refusesToStart(s.bin+"/coordinator", "reimaged", clusterExists)
	check(s.t, os.Remove(s.dir+"/reimaged/member.v1"))
	s.start("coordinator", "reimaged")
	s.stopLast()
}

// restore has nothing to do, because this is another cluster.
func (reimaged) restore() {}
