package rpc

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/envmgr"
	"skerry.internal/internal/api/visit"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/workspace"
)

type environmentCalls struct {
	name         string
	environments *envmgr.Service
	wheels       *environments.Wheels
	workspaces   *workspace.Manager
	instances    *instances.Manager // may be nil
}

// callerOf reads who calls; the coordinator says so.
func callerOf(h http.Header) envmgr.Caller {
	c := envmgr.Caller{Agent: h.Get(skerryv1.HeaderAgent), Admin: h.Get(skerryv1.HeaderRole) == skerryv1.RoleAdmin}
	if home := homeDefaults(h); home != nil {
		c.StepSettings = visit.Encode(home)
	}
	return c
}

// mayBegin refuses new changes while the runner is drained; a repeat of a key is
// answered all the same.
func (s environmentCalls) mayBegin(ctx context.Context, h http.Header, agent, key string) error {
	if err := checkKey("idempotencyKey", key); err != nil {
		return err
	}
	// An open workspace reports its environments, which gets them replicated.
	if id := h.Get(skerryv1.HeaderWorkspace); id != "" && s.workspaces.Open(id) == nil {
		if _, err := workspaceOf(ctx, s.workspaces, h); err != nil {
			return err
		}
	}
	why := h.Get(skerryv1.HeaderOnlyKnown)
	if why == "" || s.environments.Known(ctx, agent, key) {
		return nil
	}
	return problem.Draining(s.name, why)
}

// answered waits for a change and gives it in the API's form.
func (s environmentCalls) answered(ctx context.Context, c envmgr.Caller, rev envmgr.Revision, ms *uint32, unset time.Duration) (*skerryv1.Environment, *skerryv1.EnvironmentRevision, error) {
	d, err := wait("waitMs", ms, unset)
	if err != nil {
		return nil, nil, err
	}
	env, rev, err := s.environments.Await(ctx, c, rev.ID, d)
	if err != nil {
		return nil, nil, err
	}
	e, err := s.changed(ctx, c, env)
	return e, apiRevision(rev, true), err
}

// changed describes an environment whose head may have moved.
func (s environmentCalls) changed(ctx context.Context, c envmgr.Caller, env envmgr.Environment) (*skerryv1.Environment, error) {
	e, err := s.environment(ctx, env)
	if err == nil {
		e.OutdatedInstances = outdatedInstances(s.instances, c.Agent, env)
	}
	return e, err
}

// ListEnvironments implements EnvironmentService.
func (s environmentCalls) ListEnvironments(ctx context.Context, req *connect.Request[skerryv1.ListEnvironmentsRequest]) (*connect.Response[skerryv1.ListEnvironmentsResponse], error) {
	c := callerOf(req.Header())
	all, err := s.environments.List(ctx, c)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.ListEnvironmentsResponse{}
	for _, env := range all {
		e, err := s.environment(ctx, env)
		if err != nil {
			return nil, err
		}
		e.Moves = nil
		out.Environments = append(out.Environments, e)
	}
	return connect.NewResponse(out), nil
}

// CreateEnvironment implements EnvironmentService.
func (s environmentCalls) CreateEnvironment(ctx context.Context, req *connect.Request[skerryv1.CreateEnvironmentRequest]) (*connect.Response[skerryv1.CreateEnvironmentResponse], error) {
	c := callerOf(req.Header())
	err := s.mayBegin(ctx, req.Header(), c.Agent, req.Msg.IdempotencyKey)
	if err != nil {
		return nil, err
	}
	m := req.Msg
	r := envmgr.CreateRequest{Name: m.Name, Language: envmgr.Language(m.Language), Manager: m.Manager, Base: m.Base, Python: m.Python, Shared: m.Shared,
		Channels: m.Channels, IndexURL: m.IndexUrl, SkipImport: m.SkipImport, Key: m.IdempotencyKey}
	if r.Lock, err = lockOf(ctx, m.Lock); err != nil {
		return nil, err
	}
	asked, err := s.requested(ctx, req.Header(), m)
	if err != nil {
		return nil, err
	}
	r.Packages, r.Wheels, r.File = asked.packages, asked.wheels, asked.file
	_, rev, err := s.environments.Create(ctx, c, r)
	s.letGo(ctx, r.Wheels, err)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.CreateEnvironmentResponse{Warnings: asked.warnings}
	out.Environment, out.Revision, err = s.answered(ctx, c, rev, m.WaitMs, defaultWait)
	return connect.NewResponse(out), err
}

func lockOf(ctx context.Context, content []byte) (*envmgr.Lock, error) {
	if len(content) == 0 {
		return nil, nil //nolint:nilnil // none was given
	}
	leave, err := parsing.Enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	return envmgr.ParseLock(content)
}

// InstallPackages implements EnvironmentService.
func (s environmentCalls) InstallPackages(ctx context.Context, req *connect.Request[skerryv1.InstallPackagesRequest]) (*connect.Response[skerryv1.InstallPackagesResponse], error) {
	m := req.Msg
	r := envmgr.ChangeRequest{Environment: m.EnvironmentId, Operation: envmgr.OpInstall, Manager: m.Manager, Channels: m.Channels, IndexURL: m.IndexUrl,
		SkipImport: m.SkipImport, OnlyBinary: m.OnlyBinary, Key: m.IdempotencyKey}
	asked, err := s.requested(ctx, req.Header(), m)
	if err != nil {
		return nil, err
	}
	r.Packages, r.Wheels, r.File = asked.packages, asked.wheels, asked.file
	out := &skerryv1.InstallPackagesResponse{Warnings: asked.warnings}
	out.Environment, out.Revision, err = s.change(ctx, req.Header(), r, m.WaitMs)
	return connect.NewResponse(out), err
}

// UninstallPackages implements EnvironmentService.
func (s environmentCalls) UninstallPackages(ctx context.Context, req *connect.Request[skerryv1.UninstallPackagesRequest]) (*connect.Response[skerryv1.UninstallPackagesResponse], error) {
	m := req.Msg
	out := &skerryv1.UninstallPackagesResponse{}
	var err error
	out.Environment, out.Revision, err = s.change(ctx, req.Header(), envmgr.ChangeRequest{Environment: m.EnvironmentId, Operation: envmgr.OpUninstall,
		Packages: m.Packages, Manager: m.Manager, Key: m.IdempotencyKey}, m.WaitMs)
	return connect.NewResponse(out), err
}

// RebuildEnvironment implements EnvironmentService.
func (s environmentCalls) RebuildEnvironment(ctx context.Context, req *connect.Request[skerryv1.RebuildEnvironmentRequest]) (*connect.Response[skerryv1.RebuildEnvironmentResponse], error) {
	m := req.Msg
	lock, err := lockOf(ctx, m.Lock)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.RebuildEnvironmentResponse{}
	out.Environment, out.Revision, err = s.change(ctx, req.Header(), envmgr.ChangeRequest{Environment: m.EnvironmentId, Operation: envmgr.OpRebuild,
		Lock: lock, Channels: m.Channels, IndexURL: m.IndexUrl, Key: m.IdempotencyKey}, m.WaitMs)
	return connect.NewResponse(out), err
}

func (s environmentCalls) change(ctx context.Context, h http.Header, r envmgr.ChangeRequest, ms *uint32) (*skerryv1.Environment, *skerryv1.EnvironmentRevision, error) {
	c := callerOf(h)
	err := s.mayBegin(ctx, h, c.Agent, r.Key)
	var rev envmgr.Revision
	if err == nil {
		_, rev, err = s.environments.Change(ctx, c, r)
	}
	s.letGo(ctx, r.Wheels, err)
	if err != nil {
		return nil, nil, err
	}
	return s.answered(ctx, c, rev, ms, defaultWait)
}

// letGo leaves wheels to the change that has them. Those of a refused one go at once:
// an agent could fill the disk with them.
func (s environmentCalls) letGo(ctx context.Context, wheels []envmgr.Wheel, refused error) {
	for _, w := range wheels {
		s.wheels.Release(w.SHA256)
	}
	if refused != nil && len(wheels) > 0 {
		_ = s.environments.Collect(context.WithoutCancel(ctx)) // else the next collection does
	}
}

const maxWheel = 8 << 30

// GetRevision implements EnvironmentService.
func (s environmentCalls) GetRevision(ctx context.Context, req *connect.Request[skerryv1.GetRevisionRequest]) (*connect.Response[skerryv1.GetRevisionResponse], error) {
	env, rev, err := s.answered(ctx, callerOf(req.Header()), envmgr.Revision{ID: req.Msg.RevisionId}, req.Msg.WaitMs, 0)
	return answer(&skerryv1.GetRevisionResponse{Environment: env, Revision: rev}, err)
}

// ListRevisions implements EnvironmentService.
func (s environmentCalls) ListRevisions(ctx context.Context, req *connect.Request[skerryv1.ListRevisionsRequest]) (*connect.Response[skerryv1.ListRevisionsResponse], error) {
	c := callerOf(req.Header())
	env, all, err := s.environments.History(ctx, c, req.Msg.EnvironmentId)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.ListRevisionsResponse{}
	if out.Environment, err = s.environment(ctx, env); err != nil {
		return nil, err
	}
	if head := req.Header().Get(visit.HeadHeader); head != "" {
		env.Head = head
		out.Environment.OutdatedInstances = outdatedInstances(s.instances, c.Agent, env)
	}
	for _, rev := range all {
		out.Revisions = append(out.Revisions, apiRevision(rev, false))
	}
	return connect.NewResponse(out), nil
}

// DiffRevisions implements EnvironmentService.
func (s environmentCalls) DiffRevisions(ctx context.Context, req *connect.Request[skerryv1.DiffRevisionsRequest]) (*connect.Response[skerryv1.DiffRevisionsResponse], error) {
	c := callerOf(req.Header())
	_, before, err := s.environments.Revision(ctx, c, req.Msg.Before)
	if err != nil {
		return nil, inField("before", err)
	}
	_, after, err := s.environments.Revision(ctx, c, req.Msg.After)
	if err != nil {
		return nil, inField("after", err)
	}
	out := &skerryv1.DiffRevisionsResponse{}
	for _, change := range envmgr.Diff(before, after) {
		out.Changes = append(out.Changes, &skerryv1.PackageChange{Before: apiPackage(change.Before), After: apiPackage(change.After)})
	}
	return connect.NewResponse(out), nil
}

// RollbackEnvironment implements EnvironmentService.
func (s environmentCalls) RollbackEnvironment(ctx context.Context, req *connect.Request[skerryv1.RollbackEnvironmentRequest]) (*connect.Response[skerryv1.RollbackEnvironmentResponse], error) {
	c := callerOf(req.Header())
	env, err := s.environments.Rollback(ctx, c, req.Msg.EnvironmentId, req.Msg.RevisionId)
	if err != nil {
		return nil, err
	}
	e, err := s.changed(ctx, c, env)
	return connect.NewResponse(&skerryv1.RollbackEnvironmentResponse{Environment: e}), err
}

// ExportEnvironment implements EnvironmentService.
func (s environmentCalls) ExportEnvironment(ctx context.Context, req *connect.Request[skerryv1.ExportEnvironmentRequest]) (*connect.Response[skerryv1.ExportEnvironmentResponse], error) {
	c := callerOf(req.Header())
	env, rev, err := s.environments.Of(ctx, c, req.Msg.EnvironmentId, req.Msg.RevisionId)
	if err != nil {
		return nil, err
	}
	content, name, err := envmgr.Export(env, rev, req.Msg.Format)
	return connect.NewResponse(&skerryv1.ExportEnvironmentResponse{Content: content, FileName: name, RevisionId: rev.ID}), err
}

// PinRevision implements EnvironmentService.
func (s environmentCalls) PinRevision(ctx context.Context, req *connect.Request[skerryv1.PinRevisionRequest]) (*connect.Response[skerryv1.PinRevisionResponse], error) {
	c := callerOf(req.Header())
	rev, err := s.environments.Pin(ctx, c, req.Msg.RevisionId, req.Msg.Pinned)
	return connect.NewResponse(&skerryv1.PinRevisionResponse{Revision: apiRevision(rev, true)}), err
}

// CancelChange implements EnvironmentService.
func (s environmentCalls) CancelChange(ctx context.Context, req *connect.Request[skerryv1.CancelChangeRequest]) (*connect.Response[skerryv1.CancelChangeResponse], error) {
	c := callerOf(req.Header())
	err := s.environments.Cancel(ctx, c, req.Msg.RevisionId)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.CancelChangeResponse{}
	_, out.Revision, err = s.answered(ctx, c, envmgr.Revision{ID: req.Msg.RevisionId}, req.Msg.WaitMs, defaultWait)
	return connect.NewResponse(out), err
}

// DeleteEnvironment implements EnvironmentService.
func (s environmentCalls) DeleteEnvironment(ctx context.Context, req *connect.Request[skerryv1.DeleteEnvironmentRequest]) (*connect.Response[skerryv1.DeleteEnvironmentResponse], error) {
	return answer(&skerryv1.DeleteEnvironmentResponse{}, s.environments.Delete(ctx, callerOf(req.Header()), req.Msg.EnvironmentId))
}
