package history

import (
	"context"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Observer notes what the leader's responses say about instances.
func (c *Collector) Observer() connect.UnaryInterceptorFunc {
	return func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			res, err := next(ctx, req)
			if err == nil && strings.HasPrefix(req.Spec().Procedure, "/"+skerryv1connect.InstanceServiceName+"/") {
				c.observe(auth.Caller(ctx).Subject, generated(req.Any()), generated(res.Any()))
			}
			return res, err
		}
	}
}

// generated unwraps the message of a call that is forwarded by rule.
func generated(message any) proto.Message { return message.(proto.Message).ProtoReflect().Interface() }

func (c *Collector) observe(agent string, req, res proto.Message) {
	switch res := res.(type) {
	case *skerryv1.StartInstanceResponse:
		c.note(res.Instance)
	case *skerryv1.ForkInstanceResponse:
		for _, in := range res.Instances {
			c.note(in)
		}
	case *skerryv1.DeleteInstanceResponse:
		now := c.Store.Now()
		c.Recorder.add(agent, req.(*skerryv1.DeleteInstanceRequest).InstanceId, func(r *record) *record { return closed(r, now, ending.Requested, "it was deleted") })
	case interface{ GetInstance() *skerryv1.Instance }:
		if in := res.GetInstance(); in.GetStopped() != nil || in.GetFault() != nil || len(in.GetSuspicions()) > 0 {
			c.note(in)
		}
	}
}

// note leaves a record that has an end to its runner, which knows whether a later run was only for file calls.
func (c *Collector) note(in *skerryv1.Instance) {
	if l := c.Links.Get(in.GetRunner()); in == nil || l != nil && !l.KeepsHistory() {
		return
	}
	update := instancerecord.ForHistory(in)
	update.Pool = c.Store.Read().Pilot(in.Runner).GetPool()
	c.Recorder.add(in.Agent, in.Id, func(current *record) *record {
		if current.GetStopped() != nil {
			return current
		}
		return merge(current, update)
	})
}
