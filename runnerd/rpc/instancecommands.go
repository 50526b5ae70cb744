package rpc

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/resources"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/workspace"
)

// checkInstanceOptions refuses the options that are an instance's, and those that need one.
func checkInstanceOptions(o *skerryv1.RunOptions, script string) error {
	if o.GetInstance() == "" {
		if o.GetUser() != "" {
			return problem.Invalid("options.user", "set options.instance too", "only a command in an instance can choose its user")
		}
		return nil
	}
	limits := o.Npu == 0 // a command with devices has a sandbox of its own
	for _, option := range []struct {
		field string
		set   bool
	}{
		{"readOnlyVolumes", o.ReadOnlyVolumes}, {"network", o.Network != ""}, {"networkFilter", o.NetworkFilter != nil}, {"image", o.Image != ""}, {"environmentId", o.EnvironmentId != ""},
		{"volumes", len(o.Volumes) > 0}, {"cpus", limits && o.Cpus != 0}, {"memory", limits && o.Memory != ""}, {"shm", limits && o.Shm != ""},
	} {
		if option.set {
			return problem.Invalid("options."+option.field, "leave it out, and set it when you start the instance", "belongs to the instance, not to one of its commands")
		}
	}
	switch {
	case o.Join != "" || o.SkillsArtifact != "" || o.CheckpointEvery != "" && o.CheckpointEvery != "0":
		return problem.Invalid("options.instance", "leave out join, skillsArtifact and checkpointEvery", "is set with an option that does not apply in an instance")
	case script != "":
		return problem.Invalid("scriptPath", "name the script in command instead", "does not apply in an instance")
	}
	return cmp.Or(checkUser("options.user", o.User), checkInstancePath("options.cwd", o.Cwd))
}

// checkInstanceAccess keeps a token from using a policy or devices through an instance that another token started.
func (s *submitter) checkInstanceAccess(h http.Header, x *instances.Instance) error {
	name := x.Record().Launch.Network
	if _, err := s.network(h, name); err != nil {
		return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "use a token that may use that policy, or start another instance",
			"the instance has the network policy %q, which the runner does not offer to your token", name)
	}
	return checkLeaseToken(h, x.Record().Status.Spec)
}

// useInstance makes a launch a command of the instance that o names. It returns the workspace, if one is mounted.
func (s *submitter) useInstance(ctx context.Context, h http.Header, o *skerryv1.RunOptions, l *execution.Launch, command *skerryv1.Command) (w *workspace.Workspace, err error) {
	r, err := resources.Parse("options.", o)
	if err == nil {
		err = r.Check("options.", capacity(s.engine, s.current().MaxResources))
	}
	if err == nil {
		err = s.applyGrace(submission{options: o, prefix: "options.", launch: l, command: command})
	}
	if err != nil {
		return nil, err
	}
	l.Resources = execution.Resources{CPUs: r.CPUs, Memory: r.Memory, Shm: r.Shm, Family: cmp.Or(h.Get(skerryv1.HeaderFamily), h.Get(skerryv1.HeaderAgent))}
	x, err := s.instance(h, o.Instance)
	if err == nil {
		err = s.checkInstanceAccess(h, x)
	}
	if err == nil {
		w, err = x.Command(ctx, l, o.User, command.Shell != "" && command.ShellMode == skerryv1.ShellPlain)
	}
	if err == nil {
		err = s.checkTier(o.RequireTier, l.HostNetwork)
	}
	if p, ok := errors.AsType[*problem.Error](err); ok && p.Field == "instanceId" {
		p.Field = "options.instance"
	}
	if err != nil {
		return nil, err
	}
	correctVariables(ctx, s.devices, x.Record(), l)
	command.Instance, command.User, command.Concurrent, command.Network = o.Instance, l.Instance.User, true, l.Network
	command.Cpus, command.MemoryBytes, command.ShmBytes = r.CPUs, uint64(r.Memory), uint64(r.Shm)
	return w, nil
}
