package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/resources"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
)

// joinWait is how long a join waits for a queued execution to start.
const joinWait = 3 * time.Second

func (s *submitter) applyAttachments(ctx context.Context, sub submission) error {
	a := execution.Attachments{Join: sub.join, PersistentHome: sub.options.GetPersistentHome(), Project: sub.header.Get(skerryv1.HeaderProject),
		Volumes: slices.Compact(slices.Sorted(slices.Values(sub.options.GetVolumes())))}
	if set := sub.header.Get(skerryv1.HeaderSkills); set != "" {
		dir, ok := s.skillSets.Use(set)
		if !ok {
			return problem.New(connect.CodeUnavailable, problem.StoreFailed, "repeat the call", "the skills were evicted from the runner's cache").Retry()
		}
		a.Skills = dir
	}
	sub.launch.Attachments = a
	sub.command.Join, sub.command.Volumes, sub.command.PersistentHome = a.Join, a.Volumes, a.PersistentHome
	if err := s.checkVolumes(sub.prefix+"volumes", a); err != nil {
		return err
	}
	if err := s.checkJoin(ctx, sub); err != nil {
		return err
	}
	return s.applyOwner(ctx, sub)
}

// checkVolumes treats another project's volume like one that does not exist.
func (s *submitter) checkVolumes(field string, a execution.Attachments) error {
	var allowed []string
	for _, v := range s.current().Volumes {
		if resources.MayMount(a.Project, v.Projects) {
			allowed = append(allowed, v.Name)
		}
	}
	for _, name := range a.Volumes {
		if slices.Contains(allowed, name) {
			continue
		}
		e := problem.Missing(field, "runner %s has no volume %.64q for your project", s.name, name)
		e.Remedy = "use another runner, or ask the operator to add it"
		if len(allowed) > 0 {
			e.Remedy = "use one of: " + strings.Join(allowed, ", ")
		}
		return e
	}
	return nil
}

// applyOwner gives the workspace to the project's host user. Only volumes depend
// on that, so other commands can keep the previous user while it is in use.
func (s *submitter) applyOwner(ctx context.Context, sub submission) error {
	if s.owner == nil {
		return nil
	}
	uid, gid := s.owner(sub.launch.Attachments.Project, sub.workspace)
	if err := sub.workspace.SetOwner(ctx, uid, gid); !errors.Is(err, workspace.ErrOwnerInUse) {
		return err
	}
	if len(sub.command.Volumes) == 0 {
		return nil
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "wait for the workspace's executions to end, or cancel them",
		"your project's host user has changed, and the workspace is still in use by the previous one")
	e.Field = sub.prefix + "volumes"
	return e
}

// checkJoin requires equal network policies: the proxy listens on the shared
// loopback, so each side could use the other's.
func (s *submitter) checkJoin(ctx context.Context, sub submission) error {
	if sub.join == "" {
		return nil
	}
	field := sub.prefix + "join"
	if err := s.current().Networks.needNamespaces(field, "a join"); err != nil {
		return err
	}
	target, err := s.joinTarget(ctx, sub.workspace.Agent, sub.join)
	if err != nil && connect.CodeOf(problem.Connect(err)) != connect.CodeNotFound {
		return err
	}
	network := cmp.Or(target.GetCommand().GetNetwork(), skerryv1.NetworkNone)
	switch {
	case target.GetWorkspace() != sub.workspace.ID:
		e := problem.Missing(field, "no execution %.64q in this workspace", sub.join)
		e.Remedy = "use the id of one of your running executions on this runner"
		return e
	case target.State == skerryv1.StateQueued:
		return problem.Invalid(field, "repeat the call when it runs", "execution %s is still queued", sub.join)
	case target.State != skerryv1.StateRunning:
		return problem.Invalid(field, "start the server again and join the new execution", "execution %s has ended (%s)", sub.join, target.State)
	case strings.HasSuffix(target.Tier, execution.HostNetworkTier):
		return problem.Invalid(field, fmt.Sprintf("leave out join, and set network to %q if your token allows it", network), "execution %s has the host's network", sub.join)
	case target.Workload != nil && network != skerryv1.NetworkNone:
		return unsupported(field, "the job has network access that is reserved for its workload", "forward its port instead")
	case !proto.Equal(target.GetCommand().GetNetworkFilter(), sub.command.NetworkFilter):
		return problem.Invalid(field, "use the same filter", "execution %s has another network filter", sub.join)
	case network != sub.launch.Network:
		return problem.Invalid(field, fmt.Sprintf("set network to %q, if your token allows it", network),
			"execution %s has the network policy %q and this command has %q; they must be the same", sub.join, network, sub.launch.Network)
	}
	return nil
}

func (s *submitter) joinTarget(ctx context.Context, agent, id string) (*skerryv1.Execution, error) {
	deadline := time.Now().Add(joinWait)
	target, err := s.engine.Get(ctx, agent, id)
	for err == nil && ctx.Err() == nil && target.State == skerryv1.StateQueued && time.Now().Before(deadline) {
		target, err = s.engine.Await(ctx, agent, id, 20*time.Millisecond)
	}
	return target, err
}
