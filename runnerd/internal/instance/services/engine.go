package services

import (
	"context"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/healthcheck"
	"skerry.internal/runnerd/internal/instance/instancecmd"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/journal"
	"skerry.internal/sandbox/supervisor"
)

// Engine runs main processes as executions, and health checks through the instance's init.
type Engine struct {
	Engine  *execution.Engine
	Journal *journal.Journal
}

// Submit implements Processes.
func (e Engine) Submit(ctx context.Context, x *instances.Instance) error {
	r := x.Record()
	main, spec := r.Main, proto.CloneOf(r.Status.Spec.Main)
	// Cleanup, because the instance was admitted, and must resume on a full disk for its files to be deleted.
	l := live.Launch{Argv: main.Argv, Env: main.Env, Input: main.Input, Cleanup: true, Networks: r.Launch.Networks, Resources: r.Launch.Resources,
		WaitForReader: spec.WaitForReader, Devices: main.Devices, KillOnExit: main.Devices != nil}
	r.Command(&l, "")
	l.Instance.Main = &main.Stop
	record := &skerryv1.Execution{Id: main.Execution, Agent: r.Status.Agent, Runner: r.Status.Runner,
		Interactive: l.Input != nil, Terminal: l.Input != nil && l.Input.Terminal != nil,
		Command: &skerryv1.Command{Argv: l.Argv, Instance: x.ID(), User: l.Instance.User, Concurrent: true, Network: l.Network}}
	_, err := e.Engine.Submit(ctx, x.Workspace(), record, l, spec)
	return err
}

// AwaitExec implements Processes.
func (e Engine) AwaitExec(ctx context.Context, id string) (bool, *skerryv1.Execution) {
	all := e.Engine.Runtime.Executions
	if x := all.Find(id); x != nil && awaitExec(ctx, x) {
		return true, nil
	}
	return false, instancecmd.Final(ctx, all, e.Journal, id)
}

func awaitExec(ctx context.Context, e *live.Execution) bool {
	select {
	case <-e.Process.Started():
		return supervisor.MainProcess{Handle: e.Process.Handle()}.AwaitExec(ctx)
	case <-e.Done:
	case <-ctx.Done():
	}
	return false
}

// Check implements Processes.
func (Engine) Check(ctx context.Context, run *instances.Run, c *healthcheck.Check) (healthcheck.Result, error) {
	return c.Run(ctx, run.Handle())
}
