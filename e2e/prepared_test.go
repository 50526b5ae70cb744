package e2e

import (
	"fmt"
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (d *dev) awaitPrepared(n int) {
	d.t.Helper()
	d.eventually("sandboxes are prepared", func() bool {
		return strings.Contains(d.metrics(), fmt.Sprintf("skerry_runner_prepared_sandboxes %d\n", n))
	})
}

// startPrepared starts a new daemon's first command in a prepared sandbox.
func (d *dev) startPrepared(t *testing.T, c *client, command string) *skerryv1.Execution {
	t.Helper()
	c.wait(t, c.start(t, "true", nil).Id)
	d.awaitPrepared(1)
	e := c.start(t, command, nil)
	d.eventually("the prepared sandbox is used", func() bool {
		return strings.Contains(d.metrics(), `skerry_runner_launches_total{path="prepared"} 1`)
	})
	return e
}

func TestPreparedSandboxesEndWithTheDaemon(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	c := d.admin()
	c.wait(t, d.startPrepared(t, c, "true").Id)
	d.awaitPrepared(1)
	pid := d.ready.PID
	if d.count(nil).processes == 0 {
		t.Fatal("the prepared sandbox has no process")
	}
	d.kill()
	d.eventually("nothing is left", func() bool { return d.processes() == 0 && countCgroups(pid, nil) == 0 })
}
