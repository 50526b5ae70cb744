package rpc

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/services"
	"skerry.internal/runnerd/workspace"
)

// instanceCalls implements InstanceService, except for ForkInstance, which is the coordinator's.
type instanceCalls struct {
	skerryv1connect.UnimplementedInstanceServiceHandler
	submitter  *submitter
	workspaces *workspace.Manager
}

func (s *submitter) instance(h http.Header, id string) (*instances.Instance, error) {
	if s.instances == nil {
		return nil, problem.Missing("instanceId", "no such instance")
	}
	return s.instances.Find(h.Get(skerryv1.HeaderAgent), id)
}

// change applies f to the caller's instance and returns its record.
func (s instanceCalls) change(h http.Header, id string, f func(*instances.Instance) error) (*skerryv1.Instance, error) {
	x, err := s.submitter.instance(h, id)
	if err == nil {
		err = f(x)
	}
	if err != nil {
		return nil, err
	}
	return x.Status(), nil
}

// GetInstance implements InstanceService.
func (s instanceCalls) GetInstance(ctx context.Context, req *connect.Request[skerryv1.GetInstanceRequest]) (*connect.Response[skerryv1.GetInstanceResponse], error) {
	d, err := wait("waitMs", req.Msg.WaitMs, 0)
	if err != nil {
		return nil, err
	}
	var usage *skerryv1.InstanceUsage
	in, err := s.change(req.Header(), req.Msg.InstanceId, func(x *instances.Instance) error {
		if d == 0 {
			s.submitter.instances.Layers().MeasureIfOld(ctx, x.ID())
		}
		if req.Msg.Usage {
			usage = instances.Usage(ctx, x)[x]
		}
		_, err := instances.Wait{Limit: d, Healthy: req.Msg.WaitHealthy, Stopped: req.Msg.WaitStopped}.For(ctx, x)
		return err
	})
	if host := capacity(s.submitter.engine, s.submitter.current().MaxResources); usage != nil {
		usage.CpuLimit, usage.MemoryLimitBytes = cmp.Or(usage.CpuLimit, host.GetCpus()), cmp.Or(usage.MemoryLimitBytes, host.GetMemory())
	}
	return answer(&skerryv1.GetInstanceResponse{Instance: in, Usage: usage}, err)
}

var instanceStates = []string{"", skerryv1.InstanceStarting, skerryv1.InstanceRunning, skerryv1.InstancePaused, skerryv1.InstanceStopped, skerryv1.InstanceFailed}

// ListInstances implements InstanceService. A page token is the id of the last instance before it.
func (s instanceCalls) ListInstances(ctx context.Context, req *connect.Request[skerryv1.ListInstancesRequest]) (*connect.Response[skerryv1.ListInstancesResponse], error) {
	q, agent, out := req.Msg, req.Header().Get(skerryv1.HeaderAgent), &skerryv1.ListInstancesResponse{}
	limit, err := limited("limit", q.Limit, 100, 1000)
	switch {
	case err != nil || s.submitter.instances == nil:
		return answer(out, err)
	case !slices.Contains(instanceStates, q.State):
		return nil, problem.Invalid("state", "use starting, running, paused, stopped or failed", "%.64q is not a state", q.State)
	case q.Everybody && req.Header().Get(skerryv1.HeaderRole) != skerryv1.RoleAdmin:
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "leave it out, or use an admin's token", "everybody: is for admins")
	}
	found := instances.ListIn(s.submitter.instances, q.State, func(in *skerryv1.Instance) bool { return (q.Everybody || in.Agent == agent) && instanceMatches(in, q) })
	out.Total = uint32(len(found))
	found = slices.DeleteFunc(found, func(x *instances.Instance) bool { return q.PageToken != "" && x.ID() >= q.PageToken })
	if len(found) > limit {
		found, out.NextPageToken = found[:limit], found[limit-1].ID()
	}
	var used map[*instances.Instance]*skerryv1.InstanceUsage
	if q.Usage {
		used = instances.Usage(ctx, found...)
	}
	for _, x := range found {
		in := x.Status()
		in.Usage = used[x]
		if out.Instances = append(out.Instances, in); q.Everybody {
			instancerecord.Redact(in)
		}
	}
	return connect.NewResponse(out), nil
}

func instanceMatches(in *skerryv1.Instance, q *skerryv1.ListInstancesRequest) bool {
	for key, want := range q.Labels {
		if have, ok := in.Spec.Labels[key]; !ok || have != want {
			return false
		}
	}
	return (q.State == "" || in.State == q.State) && (q.Group == "" || in.Spec.Group == q.Group) && (q.IdempotencyKey == "" || in.IdempotencyKey == q.IdempotencyKey)
}

// renewal returns 0 for 0.
func (s instanceCalls) renewal(seconds uint32) (time.Duration, error) {
	if seconds == 0 {
		return 0, nil
	}
	d, err := s.submitter.timeout(seconds)
	return d, renameField(err, "")
}

// UpdateInstance implements InstanceService.
func (s instanceCalls) UpdateInstance(ctx context.Context, req *connect.Request[skerryv1.UpdateInstanceRequest]) (*connect.Response[skerryv1.UpdateInstanceResponse], error) {
	q := req.Msg
	timeout, err := s.renewal(q.TimeoutS)
	var filter *execution.NetworkFilter
	switch {
	case err != nil || q.NetworkFilter == nil:
	case q.ClearNetworkFilter:
		err = problem.Invalid("clearNetworkFilter", "set only one of them", "is set together with networkFilter")
	default:
		filter, err = networkFilter(q.NetworkFilter)
	}
	if err != nil {
		return nil, renameField(err, "")
	}
	in, err := s.change(req.Header(), q.InstanceId, func(x *instances.Instance) (err error) {
		if q.Network != nil {
			err = connectInstance(ctx, s.submitter, req.Header(), x, q.Network)
		}
		if err == nil && (filter != nil || q.ClearNetworkFilter) {
			if err = s.submitter.checkInstanceAccess(req.Header(), x); err == nil {
				err = x.Filter(ctx, filter, q.NetworkFilter)
			}
		}
		if err == nil && q.Limits != nil {
			err = limitInstance(ctx, s.submitter, x, q.Limits)
		}
		if err == nil && q.CopiesSaved {
			err = x.Apply(ctx, instancestate.CopiesSaved{})
		}
		if end := x.Record().Status.Expires; err != nil || timeout == 0 || q.OnlyExtend && end != nil && time.Until(end.AsTime()) > timeout {
			return err
		}
		return x.Renew(ctx, timeout)
	})
	return answer(&skerryv1.UpdateInstanceResponse{Instance: in}, err)
}

// PauseInstance implements InstanceService.
func (s instanceCalls) PauseInstance(ctx context.Context, req *connect.Request[skerryv1.PauseInstanceRequest]) (*connect.Response[skerryv1.PauseInstanceResponse], error) {
	in, err := s.change(req.Header(), req.Msg.InstanceId, func(x *instances.Instance) error {
		if req.Msg.Hold {
			return x.Hold(ctx)
		}
		return x.Pause(ctx)
	})
	return answer(&skerryv1.PauseInstanceResponse{Instance: in}, err)
}

// ResumeInstance implements InstanceService.
func (s instanceCalls) ResumeInstance(ctx context.Context, req *connect.Request[skerryv1.ResumeInstanceRequest]) (*connect.Response[skerryv1.ResumeInstanceResponse], error) {
	timeout, err := s.renewal(req.Msg.TimeoutS)
	if err := cmp.Or(err, checkKey("idempotencyKey", req.Msg.IdempotencyKey)); err != nil {
		return nil, err
	}
	in, err := s.change(req.Header(), req.Msg.InstanceId, func(x *instances.Instance) error {
		q := instances.Resume{Timeout: timeout, HoldMain: req.Msg.HoldMain || req.Msg.FilesOnly, FilesOnly: req.Msg.FilesOnly, Key: req.Msg.IdempotencyKey,
			Waited: instancerecord.ReadWaits(req.Header()).Queue, LeaseToken: req.Header().Get(instancerecord.LeaseTokenHeader), NotAllowed: s.submitter.checkInstanceAccess(req.Header(), x)}
		if why := req.Header().Get(skerryv1.HeaderOnlyKnown); why != "" {
			q.NotKnown = problem.Draining(s.submitter.name, why)
		}
		if req.Msg.LatestEnvironment && q.NotKnown == nil {
			if q.NotAllowed != nil { // before the caller stops the instance
				return q.NotAllowed
			}
			if err := useLatestEnvironment(ctx, s.submitter, req.Header(), x); err != nil {
				return err
			}
		}
		err := q.Apply(ctx, x)
		if err == nil {
			err = awaitResumed(ctx, x)
		}
		return err
	})
	return answer(&skerryv1.ResumeInstanceResponse{Instance: in}, err)
}

// StopInstance implements InstanceService.
func (s instanceCalls) StopInstance(ctx context.Context, req *connect.Request[skerryv1.StopInstanceRequest]) (*connect.Response[skerryv1.StopInstanceResponse], error) {
	if len(req.Msg.Reason) > maxReason {
		return nil, problem.Limit("reason", "1000 bytes", "use a shorter reason")
	}
	in, err := s.change(req.Header(), req.Msg.InstanceId, func(x *instances.Instance) error {
		if err := s.checkStop(req.Msg, x.Status().Spec); err != nil {
			return err
		}
		s.limitStopTimeout(req.Msg.TimeoutS)
		return services.Stop(ctx, s.submitter.engine.Runtime.Executions, x, req.Msg, ending.OfCall(req.Header()))
	})
	return answer(&skerryv1.StopInstanceResponse{Instance: in}, err)
}

// DeleteInstance implements InstanceService.
func (s instanceCalls) DeleteInstance(ctx context.Context, req *connect.Request[skerryv1.DeleteInstanceRequest]) (*connect.Response[skerryv1.DeleteInstanceResponse], error) {
	_, err := s.change(req.Header(), req.Msg.InstanceId, func(x *instances.Instance) error {
		if ending.OfCall(req.Header()) == ending.Operator {
			x.Note(instancestate.Stop{Cause: ending.Operator, Reason: "an admin deleted it", Kill: true})
		}
		return x.Delete(ctx)
	})
	return answer(&skerryv1.DeleteInstanceResponse{}, err)
}

// SnapshotInstance implements InstanceService.
func (s instanceCalls) SnapshotInstance(ctx context.Context, req *connect.Request[skerryv1.SnapshotInstanceRequest]) (*connect.Response[skerryv1.SnapshotInstanceResponse], error) {
	out := &skerryv1.SnapshotInstanceResponse{}
	_, err := s.change(req.Header(), req.Msg.InstanceId, func(x *instances.Instance) (err error) {
		if err = s.workspaces.Admit(ctx, req.Header().Get(skerryv1.HeaderAgent)); err == nil {
			out.Image, err = x.Snapshot(ctx, req.Msg.Name, req.Msg.Config)
		}
		return err
	})
	return answer(out, err)
}
