package rpc

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/groupspec"
	"skerry.internal/runnerd/internal/instance/instances"
)

// connectInstance needs a token that may use both the old and the new policy.
func connectInstance(ctx context.Context, s *submitter, h http.Header, x *instances.Instance, to *skerryv1.InstanceNetwork) error {
	if _, err := groupspec.Parse(&skerryv1.InstanceSpec{Group: to.Group, Aliases: to.Aliases}); err != nil {
		if p, ok := errors.AsType[*problem.Error](err); ok {
			p.Field = "network." + strings.TrimPrefix(p.Field, "spec.")
		}
		return err
	}
	if x.Record().Stored() { // the pilot that resumes it checks the policy
		return instances.Connect(ctx, x, to)
	}
	if err := s.checkInstanceAccess(h, x); err != nil {
		return err
	}
	policy, err := s.network(h, to.Policy)
	if err != nil {
		return inField("network.policy", err)
	}
	to.Policy = policy
	if slices.Contains(s.current().Networks.Host, to.Policy) {
		return unsupported("network.policy", "policy "+to.Policy+" gives the host's network, which an instance can only get at its creation", "use a policy with an allowlist")
	}
	return instances.Connect(ctx, x, to)
}
