package runnerd

import (
	"context"
	"fmt"
	"time"

	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

const trialTimeout = 30 * time.Second

// tryLaunch runs an empty command with the configured mounts and limits.
func (d *Daemon) tryLaunch(ctx context.Context) error {
	return d.settings.Load().tryLaunch(ctx, d.host.Sandboxes)
}

func (c Config) tryLaunch(ctx context.Context, host *sandbox.Host) error {
	_, err := c.trial(ctx, host)
	return err
}

// trial returns the exit code of an empty command.
func (c Config) trial(ctx context.Context, host *sandbox.Host) (int, error) {
	policy := c.basePolicy()
	policy.Args = []string{"bash", "-c", ":"}
	exit, _, err := host.Try(ctx, policy, trialTimeout)
	if err == nil && exit.Kind != supervisor.KindExited {
		err = fmt.Errorf("%s: %s", exit.Kind, exit.Detail)
	}
	if exit.Code == nil {
		return 0, err
	}
	return *exit.Code, err
}

// launchProblem returns why new work cannot start, or "". Agents see the text, so
// it names no host path.
func (d *Daemon) launchProblem() string {
	if why := d.disk.Health.Problem(); why != "" {
		return why
	}
	if d.host.Health.Failing() {
		return "cannot start sandboxes; the runner's log has the cause"
	}
	// The coordinator would refuse work for which evicting images can still free space.
	if limit := d.disk.Keeper.Exceeded(context.Background()); limit != "" && d.image.Store.Space.Exhausted() {
		return "no free space for new work: " + limit
	}
	return ""
}
