package client

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	longestWaitMS   = 30_000
	lastOutputBytes = 2048
)

// InstanceError reports an instance that is unhealthy or does not run.
type InstanceError struct {
	Instance *skerryv1.Instance
	// Output is the end of what its health check printed, or its main process if it has stopped.
	// It is untrusted, and can contain escape sequences.
	Output string
}

// Error implements error. The output starts on the second line.
func (e *InstanceError) Error() string {
	text := "instance " + e.Instance.Id + " " + condition(e.Instance)
	if output := strings.TrimSpace(e.Output); output != "" {
		text += "; its last output:\n" + output
	}
	return text
}

func condition(in *skerryv1.Instance) string {
	switch {
	case hasStopped(in):
		state := in.State
		if in.ExitCode != nil {
			state += fmt.Sprintf(" with exit code %d", *in.ExitCode)
		}
		return state + ": " + cmp.Or(in.Detail, "the runner gave no reason")
	case in.State != skerryv1.InstanceRunning:
		return "is " + in.State
	case in.Health.GetExitCode() < 0:
		return "is unhealthy: the check timed out or could not run"
	}
	return fmt.Sprintf("is unhealthy: the check exited with %d", in.Health.GetExitCode())
}

func hasStopped(in *skerryv1.Instance) bool {
	return in.State == skerryv1.InstanceStopped || in.State == skerryv1.InstanceFailed
}

// CheckInstance returns an [*InstanceError] if a record shows that the instance is unhealthy,
// paused, stopped or failed. It reads the end of the main process's log, if that is still kept.
func CheckInstance(ctx context.Context, logs skerryv1connect.ExecutionServiceClient, in *skerryv1.Instance) error {
	switch {
	case hasStopped(in):
		return &InstanceError{Instance: in, Output: lastOutput(ctx, logs, in.MainExecution)}
	case in.State == skerryv1.InstancePaused:
		return &InstanceError{Instance: in}
	case in.State == skerryv1.InstanceRunning && in.Health.GetState() == instancerecord.Unhealthy:
		return &InstanceError{Instance: in, Output: in.Health.Output}
	}
	return nil
}

func lastOutput(ctx context.Context, logs skerryv1connect.ExecutionServiceClient, execution string) string {
	if execution == "" {
		return ""
	}
	res, err := logs.ReadExecutionLogs(ctx, connect.NewRequest(&skerryv1.ReadExecutionLogsRequest{ExecutionId: execution, TailBytes: new(uint32(lastOutputBytes))}))
	if err != nil {
		return ""
	}
	var output []byte
	for _, record := range res.Msg.Records {
		output = append(output, record.Data...)
	}
	return strings.ToValidUTF8(string(output), "\uFFFD")
}

// WaitHealthy waits until an instance runs and has passed its health check, if it has one.
// If the instance becomes unhealthy or does not run, it returns the record and an [*InstanceError].
//
// Only ctx limits the wait. After a [Temporary] failure it retries for up to a minute.
func (c *Client) WaitHealthy(ctx context.Context, id string) (*skerryv1.Instance, error) {
	in, err := c.waitInstance(ctx, &skerryv1.GetInstanceRequest{InstanceId: id, WaitHealthy: true}, func(in *skerryv1.Instance) bool {
		return in.State != skerryv1.InstanceStarting && !instancerecord.AwaitsHealth(in)
	})
	if err != nil {
		return nil, err
	}
	return in, CheckInstance(ctx, c.Executions, in)
}

// WaitStopped waits, as [Client.WaitHealthy] does, until an instance has stopped. The record's ExitCode
// is that of its main process. If the instance has failed, it also returns an [*InstanceError].
func (c *Client) WaitStopped(ctx context.Context, id string) (*skerryv1.Instance, error) {
	in, err := c.waitInstance(ctx, &skerryv1.GetInstanceRequest{InstanceId: id, WaitStopped: true}, hasStopped)
	if err != nil {
		return nil, err
	}
	if in.State == skerryv1.InstanceFailed {
		return in, CheckInstance(ctx, c.Executions, in)
	}
	return in, nil
}

func (c *Client) waitInstance(ctx context.Context, req *skerryv1.GetInstanceRequest, done func(*skerryv1.Instance) bool) (*skerryv1.Instance, error) {
	req.WaitMs = new(uint32(0)) // the first response shows that the cluster is reachable
	var failing time.Time
	for {
		res, err := c.Instances.GetInstance(ctx, connect.NewRequest(req))
		if err == nil && done(res.Msg.Instance) {
			return res.Msg.Instance, nil
		}
		if err == nil {
			req.WaitMs, failing = new(uint32(longestWaitMS)), time.Time{}
			continue
		}
		failing = cmp.Or(failing, time.Now())
		if !Temporary(err) || !c.transport.reached.Load() || time.Since(failing) > resumeFor {
			return nil, err
		}
		if !pause.For(ctx, resumePause) {
			return nil, ctx.Err()
		}
	}
}
