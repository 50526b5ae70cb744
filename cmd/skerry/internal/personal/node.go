package personal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"skerry.internal/client"
	"skerry.internal/internal/base/endpoint"
)

// commandGrace is how long a command can use the cluster after SIGTERM. By default, PBS and LSF
// send SIGKILL 10 seconds later, and the data must be saved by then.
const commandGrace = 2 * time.Second

// CommandVariable is set for the command of RunOnNode and RunInJob. Work that it does not wait for is cancelled when it ends.
const CommandVariable = "SKERRY_UP_COMMAND"

// RunOnNode starts the cluster on this host, calls work with the environment for its clients, and takes the cluster down again.
// It does that early if terminated is closed, and still waits for work. It returns ErrInUse if the cluster already runs.
func (c *Cluster) RunOnNode(ctx context.Context, o Options, terminated <-chan struct{}, work func(environ []string)) error {
	unlock, err := c.lock()
	if err != nil {
		return withSpace(c, err)
	}
	defer unlock()
	o.Local = true
	if err := c.takeOver(ctx, o); err != nil {
		return err
	}
	c.inJob = true
	lasting := context.WithoutCancel(ctx)
	api, err := c.bringUp(ctx, o)
	if err != nil {
		return withSpace(c, errors.Join(err, c.stopAll(lasting)))
	}
	done := make(chan struct{})
	go func() { work(c.clientEnviron()); close(done) }()
	defer func() { <-done }()
	select {
	case <-done:
	case <-terminated:
		select {
		case <-done:
		case <-time.After(commandGrace):
		}
	}
	ended := c.checkDaemons()
	if ctx.Err() == nil && ended == nil {
		c.cancelLeftWork(lasting, api)
	}
	api.Close() // the coordinator would wait for this connection
	err = c.stopAll(lasting)
	// A scheduler signals the command and the daemons too, and they can end before this process gets its signal.
	if ctx.Err() != nil {
		c.notef("a signal has ended the cluster, and any work that still ran")
		return err
	}
	return errors.Join(ended, err)
}

// cancelLeftWork tells the user what the command did not wait for. If this fails, the runner still drains when it stops.
func (c *Cluster) cancelLeftWork(ctx context.Context, api *client.Client) {
	if cancelled, _ := c.drain(ctx, api); cancelled > 0 {
		c.notef("the cluster ends with the command, so %d execution(s) that it did not wait for were cancelled", cancelled)
	}
}

// onNode reports whether RunOnNode has the cluster.
func (c *Cluster) onNode() bool { return c.inJob && !c.state.Slurm }

// takeOver prepares the directory for RunOnNode.
func (c *Cluster) takeOver(ctx context.Context, o Options) error {
	if err := c.chooseKind(ctx, o); err != nil {
		return err
	}
	err := c.endAbandoned(ctx)
	if _, elsewhere := errors.AsType[*ElsewhereError](err); elsewhere {
		return fmt.Errorf("%w: %w", ErrInUse, err)
	} else if err != nil {
		return err
	}
	// If those daemons were killed, their commands may still run, and the end of this command would cancel them.
	if c.has(endpoint.MembersFile) {
		return fmt.Errorf("%w since skerry up on %s; stop it with skerry down, or use another --dir", ErrInUse, c.state.Host)
	}
	if o.Template != "" {
		c.notef("the cluster in %s is in use, so this command gets the one in %s, which has other data", o.Template, c.Dir)
	}
	return c.copySettings(o)
}

// endAbandoned completes the shutdown after a RunOnNode that was killed. Its daemons end by themselves. The caller has the lock.
func (c *Cluster) endAbandoned(ctx context.Context) error {
	if !c.state.ForCommand {
		return nil
	}
	return c.stopAll(ctx)
}

// checkDaemons fails if one has ended.
func (c *Cluster) checkDaemons() error {
	for _, d := range []daemon{c.coordinator(), c.runner()} {
		if !c.runs(d) {
			return fmt.Errorf("the %s process ended before the command did; see %s", d.name, c.logOf(d))
		}
	}
	return nil
}

// clientEnviron is the caller's environment with this cluster's context.
func (c *Cluster) clientEnviron() []string {
	return append(slices.DeleteFunc(os.Environ(), contextOverride.MatchString), "SKERRY_CONTEXT="+c.AdminContext(), CommandVariable+"=1")
}

// IsForSlurm reports whether the cluster uses Slurm, or does not exist on a host that has Slurm.
func (c *Cluster) IsForSlurm(ctx context.Context) bool {
	if c.Exists() {
		return c.state.Slurm
	}
	return hasSlurm(ctx)
}

func hasSlurm(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	nodes, _ := scheduler().Partitions(ctx, "") // it fails on a host without Slurm
	return len(nodes) > 0
}
