package links

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// instancePage is the most instances that a runner lists in one response.
	instancePage = 1000
	// stopTimeout limits one attempt to stop an agent's instances.
	stopTimeout = time.Minute
)

// onBehalf makes a request that the coordinator itself sends for an agent.
func onBehalf[T any](agent string, msg *T) *connect.Request[T] {
	req := connect.NewRequest(msg)
	req.Header().Set(skerryv1.HeaderAgent, agent)
	req.Header().Set(skerryv1.HeaderRole, skerryv1.RoleAdmin)
	return req
}

// CountInstances asks the runner for a current report.
func (l *Link) CountInstances(ctx context.Context) (*skerryv1.InstanceReport, error) {
	return l.MeasureInstances(ctx, "")
}

// MeasureInstances is CountInstances after the runner has measured an agent's writable layers.
func (l *Link) MeasureInstances(ctx context.Context, agent string) (*skerryv1.InstanceReport, error) {
	if l.Census.Report() == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, CurrentTimeout)
	defer cancel()
	res, err := l.Control.CountLive(ctx, onBehalf(agent, &skerryv1.CountLiveRequest{}))
	if err != nil {
		return nil, err
	}
	return res.Msg.GetInstances(), nil
}

// StopInstances stops an agent's live instances, and leaves its other work running.
func (l *Link) StopInstances(ctx context.Context, agent, cause, reason string) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	instances, err := l.ListInstances(ctx, agent)
	if err != nil {
		return err
	}
	errs := make([]error, len(instances))
	task.Each(instances, MaxConcurrent, func(i int, instance *skerryv1.Instance) {
		if instance.GetState() == skerryv1.InstanceStopped {
			return
		}
		req := onBehalf(agent, &skerryv1.StopInstanceRequest{InstanceId: instance.GetId(), Reason: reason})
		req.Header().Set(ending.Header, cause)
		_, err := l.Instances.StopInstance(ctx, req)
		if connect.CodeOf(err) != connect.CodeNotFound {
			errs[i] = err
		}
	})
	return errors.Join(errs...)
}

// ListInstances returns an agent's instances, or everybody's for "". It omits the failed ones, which have no files.
func (l *Link) ListInstances(ctx context.Context, agent string) (all []*skerryv1.Instance, _ error) {
	if l.Census.Report() == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, AskTimeout)
	defer cancel()
	req := &skerryv1.ListInstancesRequest{Limit: instancePage, Everybody: agent == ""}
	for {
		res, err := l.Instances.ListInstances(ctx, onBehalf(cmp.Or(agent, skerryv1.RoleAdmin), req))
		if err != nil {
			return nil, err
		}
		all = append(all, res.Msg.GetInstances()...)
		req.PageToken = res.Msg.GetNextPageToken()
		if req.PageToken == "" {
			return slices.DeleteFunc(all, func(i *skerryv1.Instance) bool { return i.GetState() == skerryv1.InstanceFailed }), nil
		}
	}
}

// StopAllInstances is StopInstances for all agents in a report.
func (l *Link) StopAllInstances(ctx context.Context, report *skerryv1.InstanceReport, cause, reason string) error {
	errs := make([]error, len(report.GetAgents()))
	task.Each(report.GetAgents(), MaxConcurrent, func(i int, a *skerryv1.AgentInstances) {
		if a.GetLive() > 0 {
			errs[i] = l.StopInstances(ctx, a.GetAgent(), cause, reason)
		}
	})
	return errors.Join(errs...)
}
