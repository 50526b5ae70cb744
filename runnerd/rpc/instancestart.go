package rpc

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/units"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/instance/groupspec"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/profilespec"
	"skerry.internal/sandbox"
)

// Limits of an instance's spec.
const (
	maxLabels, maxLabelKey, maxLabelValue = 64, 128, 1024
	maxInstancePath                       = 4096
)

// StartInstance implements InstanceService.
func (s instanceCalls) StartInstance(ctx context.Context, req *connect.Request[skerryv1.StartInstanceRequest]) (*connect.Response[skerryv1.StartInstanceResponse], error) {
	d, err := wait("waitMs", req.Msg.WaitMs, MaxWait)
	if err != nil {
		return nil, err
	}
	x, err := s.start(ctx, req.Header(), req.Msg)
	if err != nil {
		return nil, renameField(err, "spec.")
	}
	in, err := instances.Wait{Limit: d, Healthy: req.Msg.WaitHealthy}.For(ctx, x)
	return answer(&skerryv1.StartInstanceResponse{Instance: in}, err)
}

func (s instanceCalls) start(ctx context.Context, h http.Header, req *skerryv1.StartInstanceRequest) (*instances.Instance, error) {
	sub, agent, spec := s.submitter, h.Get(skerryv1.HeaderAgent), cmp.Or(req.Spec, &skerryv1.InstanceSpec{})
	if err := cmp.Or(sub.checkInstances(), checkKey("idempotencyKey", req.IdempotencyKey)); err != nil {
		return nil, err
	}
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(spec)
	if err != nil {
		return nil, err
	}
	hash := sha256.Sum256(encoded)
	if x, err := sub.instances.Known(agent, req.IdempotencyKey, hash[:]); x != nil || err != nil {
		return x, err
	}
	if why := h.Get(skerryv1.HeaderOnlyKnown); why != "" {
		return nil, problem.Draining(sub.name, why)
	}
	if err := checkLeaseToken(h, spec); err != nil {
		return nil, err
	}
	if req.WaitHealthy && spec.Main == nil && spec.HealthCheck == nil {
		spec.HealthCheck = &skerryv1.HealthCheck{} // selects the image's
	}
	if err := checkImage(sub.images, agent, spec); err != nil {
		return nil, err
	}
	for field, image := range instancerecord.MountedImages(spec) {
		if err := sub.images.Mounted.Check(agent, image, field); err != nil {
			return nil, err
		}
	}
	r, err := s.request(ctx, h, &skerryv1.Instance{Agent: agent, Runner: sub.name, Spec: spec, IdempotencyKey: req.IdempotencyKey}, spec.Workspace)
	if err != nil {
		return nil, err
	}
	r.Hash, r.Main.Held, r.HoldMounts = hash[:], req.HoldMain || req.FilesOnly, req.HoldMounts
	r.Main.FilesOnly = req.FilesOnly
	r.Launch.CheckVenv = spec.Image != "" && r.Launch.Environment != ""
	r.Waited, r.LeaseToken = instancerecord.ReadWaits(h), h.Get(instancerecord.LeaseTokenHeader)
	r.ExpectsChips = req.Npu > 0 && r.LeaseToken != ""
	return sub.instances.Start(ctx, r)
}

// request checks all of a spec but its image. mounts says that the instance gets the call's workspace.
func (s instanceCalls) request(ctx context.Context, h http.Header, status *skerryv1.Instance, mounts bool) (r instances.Request, err error) {
	r.Status = status
	if err := s.applyJoin(h, status.Spec); err != nil {
		return r, err
	}
	if r.Group, err = groupspec.Parse(status.Spec); err != nil {
		return r, err
	}
	if r.Profile, err = profilespec.Parse(status.Spec); err != nil {
		return r, err
	}
	if r.DiskLimit, err = s.checkSpec(status.Spec); err != nil {
		return r, err
	}
	if r.Main, err = s.mainProcess(ctx, h, status.Spec); err != nil {
		return r, err
	}
	if err := s.applyChips(ctx, h, &r); err != nil {
		return r, err
	}
	if r.Launch, err = s.submitter.instanceLaunch(ctx, h, status.Spec); err != nil || !mounts {
		return r, err
	}
	if r.Workspace, err = workspaceOf(ctx, s.workspaces, h); err != nil {
		return r, err
	}
	err = s.submitter.applyOwner(ctx, submission{workspace: r.Workspace, prefix: "spec.", launch: &r.Launch, command: &skerryv1.Command{Volumes: instancerecord.Volumes(status.Spec)}})
	return r, err
}

func (s *submitter) checkInstances() error {
	if s.instances != nil && s.backend == sandbox.Bubblewrap {
		return nil
	}
	return unsupported("runner", "runner "+s.name+" cannot run instances, because its sandboxes are not made by bubblewrap",
		"use another runner, or ask the operator to install bubblewrap and put it first in sandbox.backends")
}

// renameField gives a field of RunOptions another prefix.
func renameField(err error, prefix string) error {
	if p, ok := errors.AsType[*problem.Error](err); ok && strings.HasPrefix(p.Field, "options.") {
		p.Field = prefix + strings.TrimPrefix(p.Field, "options.")
	}
	return err
}

// instanceLaunch checks what a spec has in common with a command's options, and completes the spec.
func (s *submitter) instanceLaunch(ctx context.Context, h http.Header, spec *skerryv1.InstanceSpec) (execution.Launch, error) {
	if err := s.current().Networks.chooseHostPolicy(h, spec); err != nil {
		return execution.Launch{}, err
	}
	l, err := s.launch(h, nil, &skerryv1.RunOptions{Network: spec.Network, NetworkFilter: spec.NetworkFilter, TimeoutS: spec.TimeoutS}, &skerryv1.Command{})
	if err := cmp.Or(err, instanceEnv.check(spec.Env)); err != nil {
		return l, err
	}
	l.Env = spec.Env
	if l.HostNetwork && !spec.HostNetwork && !s.current().Networks.isFallback(l.Network) {
		return l, unsupported("spec.network", "policy "+l.Network+" gives the host's network, which an instance cannot have without hostNetwork", "use a policy with an allowlist, or set hostNetwork")
	}
	spec.Network, spec.TimeoutS = l.Network, uint32(l.Timeout/time.Second)
	r, err := resources.Parse("spec.", spec)
	if err != nil {
		return l, err
	}
	if spec.LargeShm && r.Shm == 0 {
		r.Shm = largeShm(s.current().MaxResources.Shm)
	}
	l.Resources = execution.Resources{CPUs: r.CPUs, Memory: r.Memory, Shm: r.Shm, Family: h.Get(skerryv1.HeaderFamily)}
	l.Attachments = execution.Attachments{Project: h.Get(skerryv1.HeaderProject), Volumes: slices.Compact(slices.Sorted(slices.Values(spec.Volumes)))}
	if err := cmp.Or(r.Check("spec.", capacity(s.engine, s.current().MaxResources)), s.checkVolumes("spec.volumes", l.Attachments)); err != nil {
		return l, err
	}
	if err := s.checkVolumes("spec.mounts", execution.Attachments{Project: l.Attachments.Project, Volumes: instancerecord.Volumes(spec)}); err != nil {
		return l, err
	}
	if err := s.checkLeaseGrant(ctx, h, spec, l.HostNetwork); err != nil {
		return l, err
	}
	_, err = s.useEnvironment(ctx, h, spec.EnvironmentId, &l)
	return l, err
}

// largeShm is half of the limit, as a host's own /dev/shm is of its memory. It returns 0 for the default.
func largeShm(limit int64) int64 {
	if limit/2 <= sandbox.DefaultShmBytes {
		return 0
	}
	return limit / 2
}

// checkSpec checks the fields that only instances have.
func (s instanceCalls) checkSpec(spec *skerryv1.InstanceSpec) (disk int64, err error) {
	if err := cmp.Or(checkLabels(spec.Labels), checkUser("spec.user", spec.User), checkSudoUser(spec.SudoUser), checkInstancePath("spec.workdir", spec.Workdir)); err != nil {
		return 0, err
	}
	if !slices.Contains([]string{"", skerryv1.OnTimeoutStop, skerryv1.OnTimeoutPause, skerryv1.OnTimeoutDelete}, spec.OnTimeout) {
		return 0, problem.Invalid("spec.onTimeout", "use stop, pause or delete", "%.64q is not an action", spec.OnTimeout)
	}
	if spec.Workdir != "" && !path.IsAbs(spec.Workdir) {
		return 0, problem.Invalid("spec.workdir", "use an absolute path, such as /app", "%.200q is relative", spec.Workdir)
	}
	if spec.Image == "" && spec.User != "" && spec.User != sandbox.UserName && spec.User != spec.SudoUser {
		return 0, problem.Invalid("spec.user", "set an image", "an instance without an image has only the user %s", sandbox.UserName)
	}
	if err := checkHealthTest(spec.HealthCheck.GetTest()); err != nil {
		return 0, err
	}
	if spec.Disk == "" {
		return 0, nil
	}
	most := s.submitter.instances.Limits().Bytes
	switch disk, err = units.ParseSize(spec.Disk[:min(len(spec.Disk), 64)]); {
	case err != nil || disk < 1<<20:
		return 0, problem.Invalid("spec.disk", "use a size such as 512M or 20G", "%.64q is not a size of at least 1M", spec.Disk)
	case most > 0 && disk > most:
		return 0, problem.Limit("spec.disk", resources.Size(most)+" (instances.disk)", "ask for less, or use another runner")
	}
	return disk, nil
}

func checkLabels(labels map[string]string) error {
	if len(labels) > maxLabels {
		return problem.Limit("spec.labels", fmt.Sprintf("%d labels", maxLabels), "use fewer")
	}
	for key, value := range labels {
		if key == "" || len(key) > maxLabelKey || len(value) > maxLabelValue {
			return problem.Invalid("spec.labels", fmt.Sprintf("use keys of 1 to %d bytes and values of at most %d", maxLabelKey, maxLabelValue), "the label %.64q is empty or too long", key)
		}
	}
	return nil
}

var userPattern = lazyre.New(`^([^:\s\x00]{1,64}(:[^:\s\x00]{1,64})?)?$`)

func checkUser(field, user string) error {
	if !userPattern.MatchString(user) {
		return problem.Invalid(field, "use USER or USER:GROUP, by name or number", "%.64q is not a user", user)
	}
	return nil
}

var newUserPattern = lazyre.New(`^([a-zA-Z_][a-zA-Z0-9_.-]{0,31})?$`)

func checkSudoUser(name string) error {
	if !newUserPattern.MatchString(name) || name == "root" {
		return problem.Invalid("spec.sudoUser", "use up to 32 letters, digits, dots, hyphens and underscores, starting with a letter", "%.64q is not the name of an ordinary user", name)
	}
	return nil
}

func checkInstancePath(field, name string) error {
	if len(name) > maxInstancePath {
		return problem.Limit(field, fmt.Sprintf("%d bytes", maxInstancePath), "use a shorter path")
	}
	return noNUL(field, name)
}
