package compat

import (
	"testing"

	"skerry.internal/e2e/internal/promtest"
	"skerry.internal/e2e/internal/releasetest"
)

// lastWithoutDiscovery is the index of the last release whose runners have no metrics on their links.
const lastWithoutDiscovery = 4

func TestPrometheusScrapesAReleasedRunnerThroughItsLink(t *testing.T) {
	t.Parallel()
	current := currentBinaries(t)
	c := newCluster(t, current, nil)
	p := promtest.Start(t, promtest.Cluster{Endpoint: c.endpoint, CAFile: c.caFile, Token: c.skerry(c.admin, "token", "create", "--metrics", "prometheus")})
	token := c.skerry(c.admin, "cluster", "join-token", "--runner")
	c.bin = releasetest.Binaries(t, repository, lines(readFile(t, "testdata/releases"))[lastWithoutDiscovery])
	c.join("old", token, "")
	c.bin = current
	c.expect("^done$", c.skerry(c.admin, "token", "create", "--agent", "ann"), "sh", "--runner", "old", "echo done")
	p.Await(`skerry_runner_executions_total{job="skerry-runner",instance="old",state="completed"}`, 1)
	p.Await(`sum(up)`, 4)
}
