package main

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/imagesim"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// instanceHost is the part of a simulated runner that has instances, which are only counted.
type instanceHost struct {
	images *imagesim.Store
	// live counts by agent.
	live [instanceAgents]atomic.Uint32
	// cold counts the starts that had to wait for their image.
	cold    atomic.Int64
	changed atomic.Bool
}

func (h *instanceHost) report() *skerryv1.InstanceReport {
	report := &skerryv1.InstanceReport{Summary: &skerryv1.RunnerInstances{Architecture: imagesim.Architecture, Max: 1152}}
	for n := range h.live {
		live := h.live[n].Load()
		report.Summary.Live += live
		report.Agents = append(report.Agents, &skerryv1.AgentInstances{Agent: freshName(n), Live: live})
	}
	return report
}

// instanceCalls starts instances and runs commands in no time.
type instanceCalls struct {
	rpc.UnimplementedInstanceServiceHandler
	rpc.UnimplementedExecutionServiceHandler
}

// StartInstance implements InstanceServiceHandler.
func (instanceCalls) StartInstance(ctx context.Context, req *connect.Request[skerryv1.StartInstanceRequest]) (*connect.Response[skerryv1.StartInstanceResponse], error) {
	r, agent, image := runnerOf(ctx), req.Header().Get(skerryv1.HeaderAgent), req.Msg.GetSpec().GetImage()
	if !r.host.images.Has(image) {
		r.host.cold.Add(1)
	}
	if !r.host.images.Use(ctx, agent, image) {
		return nil, errors.New("the coordinator did not supply " + image)
	}
	for n := range r.host.live {
		if freshName(n) == agent {
			r.host.live[n].Add(1)
		}
	}
	r.host.changed.Store(true)
	return connect.NewResponse(&skerryv1.StartInstanceResponse{Instance: &skerryv1.Instance{Id: r.newID(ids.Instance), Agent: agent,
		Runner: runnerName(r.number), State: skerryv1.InstanceRunning, Spec: req.Msg.GetSpec()}}), nil
}

// RunShell implements ExecutionServiceHandler.
func (instanceCalls) RunShell(ctx context.Context, req *connect.Request[skerryv1.RunShellRequest]) (*connect.Response[skerryv1.RunShellResponse], error) {
	r := runnerOf(ctx)
	ex := &skerryv1.Execution{Id: r.newID(ids.Execution), Agent: req.Header().Get(skerryv1.HeaderAgent), Runner: runnerName(r.number), State: skerryv1.StateCompleted}
	select {
	case r.ends <- &skerryv1.ExecutionEnd{ExecutionId: ex.Id, Agent: ex.Agent, State: ex.State, Verdict: skerryv1.VerdictExited, ExitCode: new(int32), Command: req.Msg.GetCommand()}:
	case <-ctx.Done():
	}
	return connect.NewResponse(&skerryv1.RunShellResponse{Execution: ex}), nil
}

func (r *runner) newID(kind ids.Kind) string {
	return ids.New(kind, uint32(r.number+1), time.Now()).String()
}
