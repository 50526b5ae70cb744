package rpc

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/envmgr"
	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// environmentProblem types the refusals of envmgr; other errors stay as they are.
func environmentProblem(err error) error {
	if errors.Is(err, hostprobe.ErrInconclusive) {
		return problem.New(connect.CodeUnavailable, problem.ToolUnavailable, "retry when the runner is less busy",
			"the runner could not check its package manager: %v", hostprobe.ErrInconclusive).Retry().Because(err)
	}
	var e *envmgr.Error
	var typed *problem.Error
	if errors.As(err, &typed) || !errors.As(err, &e) {
		return err
	}
	code, reason := connect.CodeFailedPrecondition, problem.Unsupported
	switch e.Reason {
	case envmgr.Invalid:
		code, reason = connect.CodeInvalidArgument, problem.InvalidArgument
	case envmgr.NotFound:
		code, reason = connect.CodeNotFound, problem.NotFound
	case envmgr.NameTaken:
		code, reason = connect.CodeAlreadyExists, problem.AlreadyExists
	case envmgr.KeyReused:
		code, reason = connect.CodeAlreadyExists, problem.IdempotencyMismatch
	case envmgr.Protected:
		code, reason = connect.CodePermissionDenied, problem.PermissionDenied
	case envmgr.NotAllowed:
		code, reason = connect.CodePermissionDenied, problem.SourceNotAllowed
	case envmgr.OverLimit:
		code, reason = connect.CodeResourceExhausted, problem.LimitExceeded
	case envmgr.NotReady:
		reason = problem.EnvironmentNotReady
	case envmgr.NoManager, envmgr.Incompatible, envmgr.StepFailed, envmgr.CheckFailed, envmgr.WasCancelled, envmgr.Lost:
	}
	out := problem.New(code, reason, e.Remedy, "%s", e.Message).Because(err)
	out.Field = e.Field
	return out
}

func inField(field string, err error) error {
	err = environmentProblem(err)
	var p *problem.Error
	if errors.As(err, &p) {
		moved := *p
		moved.Field = field
		return &moved
	}
	return err
}

func timestamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// environment is one in the API's form.
func (s environmentCalls) environment(ctx context.Context, env envmgr.Environment) (*skerryv1.Environment, error) {
	e := &skerryv1.Environment{Id: env.ID, Name: env.Name, Agent: env.Agent, Runner: s.name, Language: string(env.Language), Manager: env.Manager,
		Shared: env.Shared, State: string(envmgr.Ready), Head: env.Head, Created: timestamp(env.Created), Origin: env.Origin}
	for _, m := range env.Moves {
		e.Moves = append(e.Moves, &skerryv1.EnvironmentMove{Time: timestamp(m.Time), RevisionId: m.Revision, Operation: string(m.Operation)})
	}
	number, state, err := s.environments.HeadNumber(ctx, env)
	e.HeadNumber, e.State = number, string(state)
	return e, err
}

// packagesAsked lists what a change names in all layers, without hashes.
func packagesAsked(c envmgr.Change) (out []string) {
	for _, text := range c.Packages {
		text, _, _ = strings.Cut(text, " --hash=")
		out = append(out, text)
	}
	for _, w := range c.Wheels {
		if w.Links {
			continue
		}
		text := strings.TrimSuffix("./"+cmp.Or(w.Project, w.Name), "/.")
		if w.Extras != "" {
			text += "[" + w.Extras + "]"
		}
		if w.Editable {
			text = "-e " + text
		}
		out = append(out, strings.TrimSpace(text+" "+w.Options))
	}
	out = append(out, c.Options...)
	if c.Pip != nil {
		out = append(out, packagesAsked(*c.Pip)...)
	}
	return out
}

// apiRevision is one in the API's form, with its packages if whole.
func apiRevision(rev envmgr.Revision, whole bool) *skerryv1.EnvironmentRevision {
	r := &skerryv1.EnvironmentRevision{Id: rev.ID, EnvironmentId: rev.Environment, Number: rev.Number, Parent: rev.Parent, State: string(rev.State),
		Operation: string(rev.Operation), Manager: rev.Manager, PackagesAsked: packagesAsked(rev.Change), Channels: rev.Change.Channels, IndexUrl: rev.Change.IndexURL,
		Accepted: timestamp(rev.Accepted), Started: timestamp(rev.Started), Ended: timestamp(rev.Ended), PackageCount: uint32(len(rev.Packages)),
		Tools: rev.Tools, Digest: rev.Digest, Files: uint64(rev.Files), Bytes: uint64(rev.Bytes), Pinned: rev.Pinned, Hosts: rev.Change.Sources.Hosts}
	for _, step := range rev.Steps {
		r.Steps = append(r.Steps, &skerryv1.RevisionStep{Name: step.Name, ExecutionId: step.Execution, Argv: step.Argv})
	}
	if f := rev.Failure; f != nil {
		r.Failure = &skerryv1.RevisionFailure{Step: f.Step, Reason: string(f.Reason), Detail: f.Detail, Remedy: f.Remedy}
	}
	if ship := rev.Change.Ship; ship != nil {
		r.ShippedFrom, r.ShippedBytes, r.Route = ship.From, uint64(ship.Moved), ship.Route
	}
	if p := rev.Platform; p != (envmgr.Platform{}) {
		r.Platform = &skerryv1.RevisionPlatform{Os: p.OS, Arch: p.Arch, Libc: p.Libc, Interpreter: p.Interpreter, Version: p.Version}
	}
	if whole {
		for i := range rev.Packages {
			r.Packages = append(r.Packages, apiPackage(&rev.Packages[i]))
		}
	}
	return r
}

func apiPackage(p *envmgr.Package) *skerryv1.EnvironmentPackage {
	if p == nil {
		return nil
	}
	return &skerryv1.EnvironmentPackage{Name: p.Name, Version: p.Version, Build: p.Build, Manager: p.Manager, Source: p.Source, Url: p.URL, Sha256: p.SHA256, Requested: p.Requested}
}
