package rpc

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/pip"
	"skerry.internal/internal/api/wspath"
	"skerry.internal/internal/base/netfallback"
	"skerry.internal/npu/manifest"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
)

const (
	hostPython = "/usr/bin/python3"
	configName = "config.json"
	// mostPriority in either direction.
	mostPriority = 10
)

// SubmitJob implements NPUService. A job is an execution whose command is the
// operator's.
func (s npuCalls) SubmitJob(ctx context.Context, req *connect.Request[skerryv1.SubmitJobRequest]) (*connect.Response[skerryv1.SubmitJobResponse], error) {
	return s.submitJob(ctx, req, &skerryv1.HeldRequest{})
}

// submitJob uses what accepted has resolved, in place of the present state.
func (s npuCalls) submitJob(ctx context.Context, req *connect.Request[skerryv1.SubmitJobRequest], accepted *skerryv1.HeldRequest) (*connect.Response[skerryv1.SubmitJobResponse], error) {
	m := req.Msg
	d, err := wait("waitMs", m.WaitMs, 0)
	if err != nil {
		return nil, err
	}
	if err := checkKey("idempotencyKey", m.IdempotencyKey); err != nil {
		return nil, err
	}
	if checksOnlyOptions(req.Header(), m.IdempotencyKey) {
		return nil, s.checkOptions(ctx, req.Header(), m)
	}
	w, err := workspaceForLaunch(ctx, s.workspaces, req.Header(), m.IdempotencyKey)
	if err != nil {
		return nil, err
	}
	record := &skerryv1.Execution{Agent: w.Agent, Runner: s.name, IdempotencyKey: m.IdempotencyKey}
	// A repeat finds its job, whatever has become of the workload and the files.
	id, err := s.engine.Known(ctx, record, callIdentity(req))
	if held := req.Header().Get(skerryv1.HeaderExecution); err == nil && (id == "" || id == held) {
		id, err = s.beginJob(ctx, req, w, accepted, record)
	}
	if err != nil {
		return nil, err
	}
	e, err := s.engine.Await(ctx, w.Agent, id, d)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.SubmitJobResponse{Job: skerryv1.JobOf(e)}), nil
}

// beginJob checks all of a job that can be checked before it is queued, and queues it.
func (s npuCalls) beginJob(ctx context.Context, req *connect.Request[skerryv1.SubmitJobRequest], w *workspace.Workspace, accepted *skerryv1.HeldRequest, record *skerryv1.Execution) (id string, err error) {
	work, err := s.workload(req.Msg.WorkloadId)
	if err != nil {
		return "", err
	}
	if err := cmp.Or(checkPriority(req.Msg.Priority), checkManifest(ctx, work, accepted)); err != nil {
		return "", err
	}
	configPath, _ := wspath.CutRoot(req.Msg.ConfigPath)
	l := execution.Launch{Job: &execution.Job{Files: maps.Clone(work.Files), Assets: map[string]string{}, Hosts: work.Network.Allow, Grace: work.Grace}}
	if record.Environment, err = s.jobEnvironment(ctx, req.Header(), work, req.Msg.EnvironmentId, &l); err != nil {
		return "", err
	}
	config, err := jobConfig(ctx, w, work, configPath, accepted)
	if err != nil {
		return "", err
	}
	err = s.jobLaunch(ctx, submission{header: req.Header(), workspace: w, options: req.Msg, launch: &l}, req.Msg, work, config, record)
	if err != nil {
		return "", err
	}
	return s.submitter.begin(withRankRequest(ctx, work, config), req, w, record, l)
}

// jobLaunch completes a job's launch and its record.
func (s npuCalls) jobLaunch(ctx context.Context, sub submission, m *skerryv1.SubmitJobRequest, work *manifest.Workload, config *manifest.Config, record *skerryv1.Execution) (err error) {
	h, l := sub.header, sub.launch
	l.Timeout = min(work.TimeLimit, cmp.Or(homeDefaults(h).GetMaxTimeout().AsDuration(), s.current().MaxTimeout))
	run := giveFiles(work, config, l)
	if l.Devices, err = s.jobDevices(ctx, h, work, m); err != nil {
		return err
	}
	for i := range l.Devices.Count {
		run.Devices = append(run.Devices, i)
	}
	run.Python = hostPython
	if l.Environment != "" {
		run.Python = sandbox.EnvDir + "/bin/python"
	}
	argv, env, err := work.Command(run)
	if err != nil {
		return configProblem(err)
	}
	l.Argv = argv
	if l.Env == nil {
		l.Env = map[string]string{}
	}
	maps.Copy(l.Env, env)
	record.Command = &skerryv1.Command{Argv: argv, TimeoutS: uint32(l.Timeout / time.Second), Network: skerryv1.NetworkNone}
	if len(l.Job.Hosts) > 0 {
		record.Command.Network = work.ID
	}
	if err := jobNodes(work, m.Nodes, l, record.Command); err != nil {
		return err
	}
	record.Workload = &skerryv1.WorkloadUse{WorkloadId: work.ID, ConfigPath: m.ConfigPath, Outputs: work.Outputs, OutputList: work.OutputList}
	sub.command = record.Command
	return s.submitter.applyOptions(ctx, sub)
}

func checkPriority(priority int32) error {
	if priority < -mostPriority || priority > mostPriority {
		return problem.Invalid("priority", "use -10 to 10; 0 is usual", "is %d", priority)
	}
	return nil
}

func (s npuCalls) workload(id string) (*manifest.Workload, error) {
	const remedy = "see run_npu_job with list_workloads, or skerry npu workloads"
	if s.workloads == nil {
		return nil, unsupported("workloadId", "this runner runs no workloads", remedy)
	}
	work := s.workloads.Catalogue().Workload(id)
	if work == nil {
		e := problem.Missing("workloadId", "no workload %.64q on this runner", id)
		e.Remedy = remedy
		return nil, e
	}
	if why := s.unavailable(work); why != "" {
		return nil, unsupported("workloadId", work.ID+" can't run here now: "+why, "ask the runner's admin")
	}
	return work, nil
}

// unavailable says why the operator's part of a workload is not complete.
func (s npuCalls) unavailable(work *manifest.Workload) string {
	if work.Unavailable != "" {
		return work.Unavailable
	}
	if name := work.Nodes.Network; name != "" && !slices.Contains(s.current().Networks.Host, name) {
		return "the runner has no network policy " + name + " with host: true"
	}
	if len(work.Network.Allow) > 0 && s.current().Networks.Fallback != "" {
		return "it has an allowlist, and " + netfallback.Cause
	}
	if err := work.CheckAssets(); err != nil {
		return err.Error()
	}
	return ""
}

// unsupported is what this runner can't do as it is.
func unsupported(field, message, remedy string) error {
	e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, remedy, "%s", message)
	e.Field = field
	return e
}

func (s npuCalls) jobEnvironment(ctx context.Context, h http.Header, work *manifest.Workload, id string, l *execution.Launch) (*skerryv1.EnvironmentUse, error) {
	const field = "environmentId"
	want := work.Environment
	if id == "" {
		if want.Required {
			return nil, problem.Invalid(field, "name an environment with what the workload needs (environment_list, skerry env list)", "is empty, and %s runs in an environment", work.ID)
		}
		return nil, nil //nolint:nilnil // it runs without one
	}
	if _, err := ids.Parse(ids.Revision, id); err == nil {
		return nil, problem.Invalid(field, "name the environment; its latest revision is used", "is the id of a revision")
	}
	env, rev, err := s.submitter.environmentHead(ctx, h, field, id)
	if err != nil {
		return nil, err
	}
	if want.Language != "" && string(env.Language) != want.Language {
		return nil, unsupported(field, "the environment is of "+string(env.Language)+", and "+work.ID+" needs "+want.Language, "name another, or create one")
	}
	for _, name := range want.Packages {
		if !slices.ContainsFunc(rev.Packages, func(p envmgr.Package) bool { return pip.Normal(p.Name) == pip.Normal(name) }) {
			return nil, unsupported(field, "the environment lacks the package "+name+", which "+work.ID+" needs", "install it (environment_install, skerry env install)")
		}
	}
	return giveEnvironment(env, rev, l), nil
}

// jobConfig reads the file that the agent names, beneath its workspace, unless accepted has its content.
// The job gets the bytes that were checked, whatever becomes of the file.
func jobConfig(ctx context.Context, w *workspace.Workspace, work *manifest.Workload, name string, accepted *skerryv1.HeldRequest) (config *manifest.Config, err error) {
	root, err := os.OpenRoot(w.Tree())
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	leave, err := checking.Enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	work = withoutAbsentInputs(*work, accepted.GetJobInputs())
	if accepted.JobConfig != nil {
		config, err = work.CheckConfigData(root, name, accepted.JobConfig)
	} else {
		config, err = work.CheckConfig(root, name)
	}
	if err != nil {
		return nil, configProblem(err)
	}
	restoreInputs(work, accepted.GetJobInputs(), config.Inputs)
	return config, nil
}

// giveFiles adds a job's assets and config to its launch.
func giveFiles(work *manifest.Workload, config *manifest.Config, l *execution.Launch) manifest.Run {
	run := manifest.Run{Workspace: sandbox.WorkspaceDir, Inputs: config.Inputs}
	for _, a := range work.Assets {
		if a.Host != "" {
			l.Job.Assets[a.Sandbox] = a.Host
		}
	}
	if config.Path == "" {
		return run
	}
	if l.Job.Files == nil {
		l.Job.Files = map[string][]byte{}
	}
	l.Job.Files[configName] = config.Data
	run.Config = path.Join(manifest.FileDir, configName)
	return run
}

// configReasons are those of the API; the others are JOB_CONFIG_INVALID.
var configReasons = map[manifest.Reason]string{
	manifest.ReasonOutside: problem.PathOutside, manifest.ReasonNotFound: problem.NotFound, manifest.ReasonWrongKind: problem.NotAFile, manifest.ReasonTooLarge: problem.LimitExceeded,
}

// configProblem says in the API's words what is wrong with the config or with a
// file that it names: the field is configPath, and behind it a JSON pointer.
func configProblem(err error) error {
	var c *manifest.ConfigError
	if !errors.As(err, &c) {
		return err
	}
	e := problem.Invalid(c.Field, c.Remedy, "%s", c.Detail)
	if inside, ok := strings.CutPrefix(c.Field, "config"); ok {
		e.Field = "configPath" + inside
	}
	e.Reason = cmp.Or(configReasons[c.Reason], problem.ConfigInvalid)
	return e
}

func (s npuCalls) jobDevices(ctx context.Context, h http.Header, work *manifest.Workload, m *skerryv1.SubmitJobRequest) (*execution.Devices, error) {
	chips := work.Chips
	want := execution.Devices{Count: cmp.Or(int(m.Devices), chips.Default), Kind: chips.Kind, MinMemory: int64(chips.MinMemory), Priority: int(m.Priority), Workload: work.ID, Family: h.Get(skerryv1.HeaderFamily)}
	if want.Count < chips.Min || want.Count > chips.Max {
		return nil, problem.Invalid("devices", "leave it out for the usual number", "is %d; %s runs on %d to %d", m.Devices, work.ID, chips.Min, chips.Max)
	}
	return &want, s.submitter.checkDevices(ctx, "devices", h, want)
}
