package links

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/task"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// instancePage is the most instances or images that a runner lists in one response.
const instancePage = 1000

// onBehalf makes a request that the coordinator itself sends for an agent.
func onBehalf[T any](agent string, msg *T) *connect.Request[T] {
	req := connect.NewRequest(msg)
	req.Header().Set(skerryv1.HeaderAgent, agent)
	req.Header().Set(skerryv1.HeaderRole, skerryv1.RoleAdmin)
	return req
}

// CountInstances asks the runner for a current report.
func (l *Link) CountInstances(ctx context.Context) (*skerryv1.InstanceReport, error) {
	if l.Census.Report() == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, CurrentTimeout)
	defer cancel()
	res, err := l.Control.CountLive(ctx, connect.NewRequest(&skerryv1.CountLiveRequest{}))
	if err != nil {
		return nil, err
	}
	return res.Msg.GetInstances(), nil
}

// eachInstance calls do concurrently for all instances of an agent.
func (l *Link) eachInstance(ctx context.Context, agent string, do func(*skerryv1.Instance) error) error {
	for token := ""; ; {
		res, err := l.Instances.ListInstances(ctx, onBehalf(agent, &skerryv1.ListInstancesRequest{Limit: instancePage, PageToken: token}))
		if err != nil {
			return err
		}
		errs := make([]error, len(res.Msg.GetInstances()))
		task.Each(res.Msg.GetInstances(), MaxConcurrent, func(i int, instance *skerryv1.Instance) { errs[i] = unlessGone(do(instance)) })
		if token = res.Msg.GetNextPageToken(); token == "" || errors.Join(errs...) != nil {
			return errors.Join(errs...)
		}
	}
}

func unlessGone(err error) error {
	if connect.CodeOf(err) == connect.CodeNotFound {
		return nil
	}
	return err
}

// StopInstances stops an agent's live instances, and leaves its other work running.
func (l *Link) StopInstances(ctx context.Context, agent, reason string) error {
	return l.eachInstance(ctx, agent, func(i *skerryv1.Instance) error {
		if i.GetState() == skerryv1.InstanceStopped || i.GetState() == skerryv1.InstanceFailed {
			return nil
		}
		_, err := l.Instances.StopInstance(ctx, onBehalf(agent, &skerryv1.StopInstanceRequest{InstanceId: i.GetId(), Reason: reason}))
		return err
	})
}

// EraseInstances deletes an agent's instances and images.
func (l *Link) EraseInstances(ctx context.Context, agent string) error {
	err := l.eachInstance(ctx, agent, func(i *skerryv1.Instance) error {
		_, err := l.Instances.DeleteInstance(ctx, onBehalf(agent, &skerryv1.DeleteInstanceRequest{InstanceId: i.GetId()}))
		return err
	})
	for more := true; more && err == nil; {
		more, err = l.eraseImages(ctx, agent)
	}
	if connect.CodeOf(err) == connect.CodeUnimplemented { // a runner without instances or images
		return nil
	}
	return err
}

// eraseImages deletes one page of an agent's images.
func (l *Link) eraseImages(ctx context.Context, agent string) (more bool, err error) {
	res, err := l.Images.ListImages(ctx, onBehalf(agent, &skerryv1.ListImagesRequest{Limit: instancePage}))
	if err != nil {
		return false, err
	}
	for _, image := range res.Msg.GetImages() {
		if image.GetAgent() != agent {
			continue
		}
		if _, err := l.Images.DeleteImage(ctx, onBehalf(agent, &skerryv1.DeleteImageRequest{Image: image.GetId()})); unlessGone(err) != nil {
			return false, err
		}
		more = res.Msg.GetTruncated()
	}
	return more, nil
}
