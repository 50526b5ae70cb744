// Package slurm runs Slurm's commands, and reads what Slurm gives to a job.
//
// Options, variables, job states, output formats and error texts were checked
// against the manual pages and sources of Slurm 20.11.9 and 26.05.3. The tests in
// e2e/slurm run the installed release. Nothing here needs accounting or --json.
package slurm

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/batch"
)

// Client runs the sbatch, squeue and scancel in PATH. Its errors are *batch.Error.
type Client struct {
	// Environ is the caller's environment. The commands get only the variables in passed.
	Environ []string
	// Timeout limits each command.
	Timeout time.Duration
}

// passed is an allowlist, because sbatch can export its environment to the job, and
// because SBATCH_*, SQUEUE_*, SCANCEL_* and some SLURM_* variables override options.
var passed = []string{"PATH", "HOME", "USER", "LOGNAME", "SHELL", "TZ", "LD_LIBRARY_PATH", "KRB5CCNAME", "SLURM_CONF", "SLURM_CONF_SERVER"}

// Submit submits a batch script and returns the job's id.
func (c Client) Submit(ctx context.Context, script string) (string, error) {
	return c.submit(ctx, script)
}

// submit takes options that override those in the script.
func (c Client) submit(ctx context.Context, script string, options ...string) (string, error) {
	out, err := c.run(ctx, "sbatch", slices.Concat([]string{"--parsable"}, options, []string{script})...)
	if err != nil {
		return "", err
	}
	return parseJobID(out)
}

// submitted matches "ID" and a federation's "ID;CLUSTER". Sites' wrappers may print other lines.
var submitted = lazyre.New(`(?m)^(\d+)(?:;\S+)?\s*$`)

func parseJobID(out string) (string, error) {
	all := submitted().FindAllStringSubmatch(out, -1)
	if len(all) == 0 {
		return "", &batch.Error{Reason: batch.SchedulerError, Message: "sbatch printed no job id: " + summary(out), Uncertain: true}
	}
	return all[len(all)-1][1], nil
}

// Jobs lists the user's jobs, including those that ended within Slurm's MinJobAge.
func (c Client) Jobs(ctx context.Context) ([]Job, error) {
	out, err := c.run(ctx, "squeue", "--me", "--all", "--federation", "--states=all", "--noheader", "--format="+jobFormat)
	if err != nil {
		return nil, err
	}
	return parseJobs(out)
}

// Cancel cancels a job.
func (c Client) Cancel(ctx context.Context, id string) error {
	_, err := c.run(ctx, "scancel", "--quiet", id)
	return err
}

// timeFormat makes squeue print times in seconds since 1970.
const timeFormat = "SLURM_TIME_FORMAT=%s"

func (c Client) run(ctx context.Context, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(slices.DeleteFunc(slices.Clone(c.Environ), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return !slices.Contains(passed, name)
	}), "LC_ALL=C", timeFormat)
	stderr := &retryWatcher{stop: cancel}
	cmd.Stderr, cmd.WaitDelay = stderr, time.Second
	out, err := cmd.Output()
	switch {
	case err == nil:
		return string(out), nil
	case cmd.Process == nil:
		return "", &batch.Error{Reason: batch.SchedulerError, Message: err.Error()}
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return "", &batch.Error{Reason: batch.SchedulerTimeout, Message: program + " did not finish within " + c.Timeout.String(), Uncertain: true}
	case stderr.text.Len() == 0:
		return "", &batch.Error{Reason: batch.SchedulerError, Message: program + ": " + err.Error(), Uncertain: true}
	}
	return "", classify(stderr.text.String())
}

// retryWatcher collects standard error. It stops an sbatch that has found the queue
// full, which would otherwise retry for two minutes.
type retryWatcher struct {
	text bytes.Buffer
	stop func()
}

func (w *retryWatcher) Write(p []byte) (int, error) {
	w.text.Write(p)
	if bytes.Contains(w.text.Bytes(), []byte(sleeping)) {
		w.stop()
	}
	return len(p), nil
}
