//go:build harness

package humaneval

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/e2e/internal/slowlink"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The link is so slow that the waits count as long even on a busy machine, where the samples are slow too.
var (
	fromLender = slowlink.Shape{Delay: 10 * time.Millisecond, BytesPerSecond: 2 << 20}
	toLender   = slowlink.Shape{Delay: 10 * time.Millisecond}
)

// cluster has one agent, who owns the image.
type cluster struct {
	coldtest.Site
	token string
	owner devtest.ImageOwner
}

func newCluster(t *testing.T) cluster {
	site := coldtest.Site{Apart: devtest.NewApart(t, "")}
	token := site.MachinesOf(t, "ann").Token
	return cluster{site, token, site.Owner(token)}
}

func newWarmCluster(t *testing.T, image imagetest.Image) cluster {
	c := newCluster(t)
	c.Join("warm", coldtest.Root, "")
	c.owner.Upload("warm", imageName, image)
	return c
}

func (c cluster) startInspect() *inspect {
	shell := dockertest.WithoutListener(c.T, "SKERRY_ENDPOINT="+c.Ready.Endpoint, "SKERRY_TOKEN="+c.token)
	return startInspect(c.T, shell, "skerry", "docker", "--fail-on-fault", "--")
}

// countLongWaits returns how many of the samples' containers have waited long for the image.
func (c cluster) countLongWaits(samples int) (waited int) {
	history := devtest.OperateJSON[skerryv1.ListInstanceHistoryResponse](c.Apart, "instance", "history", "--everybody", "--limit", "1000")
	if len(history.Records) != samples {
		c.T.Errorf("%d samples had %d containers", samples, len(history.Records))
	}
	for _, r := range history.Records {
		if slices.ContainsFunc(r.Suspicions, func(s *skerryv1.Suspicion) bool { return s.Cause == ending.ImageWait }) {
			waited++
		}
	}
	return waited
}

// coldCluster has the image only on a storage runner behind a slow link. A runner keeps the files that it
// has read, so each batch gets a new one.
type coldCluster struct {
	cluster
	link *slowlink.Link
	// runners counts them. sentBefore is what the link had carried when the latest one joined.
	runners    int
	sentBefore int64
}

func newColdCluster(t *testing.T, image imagetest.Image) *coldCluster {
	c := &coldCluster{cluster: newCluster(t)}
	var err error
	c.link, err = slowlink.Start(t, strings.TrimPrefix(c.Ready.Endpoint, "http://"), fromLender, toLender)
	must(t, err)
	c.More = map[string]string{coldtest.Lender: "storage_only: true\n"}
	c.Node(coldtest.Lender, "env", "SKERRY_RUNNERD_COORDINATORS=http://"+c.link.Address)
	c.Up(coldtest.Lender)
	c.owner.Upload(coldtest.Lender, imageName, image)
	return c
}

func (c *coldCluster) runner() string { return fmt.Sprint("cold-", c.runners) }

func (c *coldCluster) replaceRunner() {
	if c.runners > 0 {
		c.checkRunnerWasCold()
		c.removeRunner()
	}
	c.runners++
	c.sentBefore = c.link.Sent()
	c.Join(c.runner(), coldtest.Root, coldtest.Config(""))
}

// checkRunnerWasCold needs both ends: the runner lacks the whole image, and the link has carried Python's files.
func (c *coldCluster) checkRunnerWasCold() {
	const leastRead = 4 << 20
	coldtest.WantIncomplete(c.owner, imageName, c.runner())
	if sent := c.link.Sent() - c.sentBefore; sent < leastRead {
		c.T.Errorf("%s got only %d bytes over the slow link", c.runner(), sent)
	}
}

func (c *coldCluster) removeRunner() {
	name := c.runner()
	// A list of the history first collects the runner's records.
	devtest.OperateJSON[skerryv1.ListInstanceHistoryResponse](c.Apart, "instance", "history", "--everybody", "--limit", "1")
	if out, err := c.Operate("runner", "remove", "--force", name); err != nil {
		c.T.Fatalf("%v: %s", err, out)
	}
	c.Nodes[name].Kill()
	delete(c.Nodes, name)
	c.RemoveData(filepath.Join(c.Dir, name))
}
