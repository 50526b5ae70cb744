package instances

import (
	"context"

	"skerry.internal/coordinator/internal/exec/routing"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// liveMembers names the instances that need a new one, and counts the live ones. It finds none if their runner does not respond.
func liveMembers(ctx context.Context, to routing.Target, spec *skerryv1.InstanceSpec) (group string, live int) {
	group = spec.GetGroup()
	if group == "" && spec.GetJoin() != "" {
		res, err := routing.Forward(ctx, to, &skerryv1.GetInstanceRequest{InstanceId: spec.GetJoin()}, to.Link.Instances.GetInstance, routing.Reads)
		if err != nil {
			return "", 0
		}
		if group = res.Msg.GetInstance().GetSpec().GetGroup(); group == "" {
			return spec.GetJoin(), 1
		}
	}
	if group == "" {
		return "", 0
	}
	res, err := routing.Forward(ctx, to, &skerryv1.ListInstancesRequest{Group: group, Limit: 1000}, to.Link.Instances.ListInstances, routing.Reads)
	if err != nil {
		return "", 0
	}
	for _, in := range res.Msg.GetInstances() {
		if in.GetState() != skerryv1.InstanceStopped && in.GetState() != skerryv1.InstanceFailed {
			live++
		}
	}
	return group, live
}
