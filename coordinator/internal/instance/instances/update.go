package instances

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// UpdateInstance implements InstanceServiceHandler. An instance enters a group as a start does, so that the members stay on one runner.
func (s *Service) UpdateInstance(ctx context.Context, req *connect.Request[skerryv1.UpdateInstanceRequest]) (*connect.Response[skerryv1.UpdateInstanceResponse], error) {
	to, err := s.Router.Route(ctx, "instanceId", req.Msg.GetInstanceId())
	if err != nil {
		return nil, err
	}
	key := agentKey{auth.Caller(ctx).Subject, req.Msg.GetNetwork().GetGroup()}
	stored := s.Starter.Store.Read().Runner(to.Link.Name).GetStorageOnly() // it meets its group when it is placed again
	if key.name == "" || len(key.name) > maxAnchorName || stored {
		return routing.Forward(ctx, to, req.Msg, to.Link.Instances.UpdateInstance, routing.Repeatable)
	}
	runner, release, err := s.Starter.groups.claim(ctx, s.Lister, groupKind{}, key)
	if err != nil {
		return nil, err
	}
	defer release()
	if runner != "" && runner != to.Link.Name {
		e := problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "start another instance in that group",
			"the instance is on runner %q, and cannot reach the group's members on runner %q", to.Link.Name, runner)
		e.Field = "network.group"
		return nil, e
	}
	res, err := routing.Forward(ctx, to, req.Msg, to.Link.Instances.UpdateInstance, routing.Repeatable)
	s.Starter.noteMember(key, to.Link, err)
	return res, err
}
