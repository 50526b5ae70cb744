package recipes

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/audit"
	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/files/artifact"
	"skerry.internal/coordinator/internal/files/replication"
	"skerry.internal/internal/api/toolpolicy"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Service implements skerry.v1.RecipeService.
type Service struct {
	artifact.Recipes
	Forks  *replication.ForkService
	Reruns *Reruns
}

// GetRecipe implements RecipeServiceHandler.
func (s Service) GetRecipe(ctx context.Context, req *connect.Request[skerryv1.GetRecipeRequest]) (*connect.Response[skerryv1.GetRecipeResponse], error) {
	r, err := s.Find(ctx, req.Msg.GetArtifact())
	if err != nil {
		return nil, err
	}
	out := &skerryv1.GetRecipeResponse{Artifact: r.Reference, Status: r.Status, Recipe: r.Document, Unfixed: apiUnfixed(unfixedOf(r.Document, nil, r.Own))}
	if out.Chain, err = s.chainOf(ctx, r); err != nil {
		out.Chain, out.NoChain = nil, sentence(rpcerr.Relayed(err))
	}
	return connect.NewResponse(out), nil
}

// RerunArtifact implements RecipeServiceHandler.
func (s Service) RerunArtifact(ctx context.Context, req *connect.Request[skerryv1.RerunArtifactRequest]) (*connect.Response[skerryv1.RerunArtifactResponse], error) {
	until, err := deadline(req.Msg.GetWaitMs())
	if err != nil {
		return nil, err
	}
	if !auth.Caller(ctx).RunsAnyCommand() {
		return nil, toolpolicy.Denied("use a token that may call run_shell without limits", "reruns, because it restricts run_shell")
	}
	r, err := s.Find(ctx, req.Msg.GetArtifact())
	if err != nil {
		return nil, err
	}
	audit.Command(ctx, r.Document.GetCommand())
	scope, err := s.admit(ctx, r, req.Msg)
	if err != nil {
		return nil, err
	}
	id := "rerun-" + strings.ToLower(rand.Text()[:10])
	start := s.Reruns.expect(id) // before the fork exists, so that no reader finds it abandoned
	if err := s.fork(ctx, id, r, req.Msg, scope); err != nil {
		s.Reruns.forget(id)
		return nil, err
	}
	if req.Msg.GetFromSources() {
		s.Reruns.begin(start, func(ctx context.Context) { s.Reruns.runChain(ctx, id, req.Msg.GetEnv()) })
	} else {
		s.Reruns.begin(start, func(ctx context.Context) { s.Reruns.startCommand(ctx, start, requestOf(r.Document, req.Msg)) })
		if start.await(ctx, until) && start.refused() {
			_ = s.Reruns.remove(ctx, id) // the caller gets no id to ask with; what remains expires
			return nil, start.err
		}
	}
	if req.Msg.GetReturnWhenStarted() {
		until = time.Now()
	}
	return connect.NewResponse(&skerryv1.RerunArtifactResponse{Rerun: s.started(ctx, id, until)}), nil
}

// started describes a new rerun. It cannot fail, because the caller needs the id.
func (s Service) started(ctx context.Context, id string, until time.Time) *skerryv1.Rerun {
	out, err := s.read(ctx, id, until)
	if err != nil {
		return &skerryv1.Rerun{Id: id, Detail: "its state is not known: " + rpcerr.Relayed(err).Message}
	}
	return out
}

// admit returns what the rerun will run. It refuses before the fork what would be refused after it.
func (s Service) admit(ctx context.Context, r *artifact.Recipe, ask *skerryv1.RerunArtifactRequest) (out scope, err error) {
	if ask.GetFromSources() {
		out, err = s.allSteps(ctx, r, ask)
	} else {
		out, err = s.oneStep(r, ask)
	}
	for _, command := range out.commands {
		o := optionsOf(command, ask)
		if o.GetNpu() > 0 && !auth.Caller(ctx).May(skerryv1.PermissionNPU) {
			return out, auth.NoPermission(skerryv1.PermissionNPU)
		}
		if refusal := s.Reruns.checkQuota(ctx, rpc.ExecutionServiceRunShellProcedure, &skerryv1.RunShellRequest{Options: o}); refusal != nil {
			return out, refusal
		}
	}
	return out, err
}

func (s Service) fork(ctx context.Context, id string, r *artifact.Recipe, ask *skerryv1.RerunArtifactRequest, scope scope) error {
	fork := replication.RecipeFork{Name: id, Runner: ask.GetRunner(), Version: r.Version, OmitSensitive: !r.Own, Rerun: scope.rerun}
	fork.DeclaredOn = artifact.DeclaredOn(s.Reruns.store.Read(), r.Version)
	for _, command := range scope.commands {
		fork.Devices = max(fork.Devices, len(command.GetDevices()))
		if network := networkOf(command, ask); network != skerryv1.NetworkNone && !slices.Contains(fork.Networks, network) {
			fork.Networks = append(fork.Networks, network)
		}
	}
	var prepared *replication.PreparedFork
	if err := s.Forks.ChooseRunner(ctx, &fork); err != nil {
		return err
	}
	var tooOld error
	err := s.AtCopies(ctx, r, func(from routing.Target) (err error) {
		if !fork.Knows(from.Link) {
			tooOld = routing.TooOld(from.Link, "artifact", "reruns of this kind")
			return problem.Missing("artifact", "ask the next runner")
		}
		prepared, err = s.Forks.PrepareRecipe(ctx, from, fork)
		return err
	})
	if err != nil {
		return cmp.Or(tooOld, err)
	}
	return s.Forks.CreateRerun(ctx, prepared, fork)
}

// GetRerun implements RecipeServiceHandler.
func (s Service) GetRerun(ctx context.Context, req *connect.Request[skerryv1.GetRerunRequest]) (*connect.Response[skerryv1.GetRerunResponse], error) {
	until, err := deadline(req.Msg.GetWaitMs())
	if err != nil {
		return nil, err
	}
	out, err := s.read(ctx, req.Msg.GetRerunId(), until)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.GetRerunResponse{Rerun: out}), nil
}

func (s Service) read(ctx context.Context, id string, until time.Time) (*skerryv1.Rerun, error) {
	child, err := s.Reruns.find(ctx, id)
	if err != nil {
		return nil, err
	}
	out, err := s.Reruns.describe(ctx, child, until)
	if err == nil {
		out.Artifact = s.Reference(child.GetRerun().GetVersionId())
	}
	return out, err
}

// DeleteRerun implements RecipeServiceHandler.
func (s Service) DeleteRerun(ctx context.Context, req *connect.Request[skerryv1.DeleteRerunRequest]) (*connect.Response[skerryv1.DeleteRerunResponse], error) {
	child, err := s.Reruns.find(ctx, req.Msg.GetRerunId())
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.DeleteRerunResponse{}), s.Reruns.remove(ctx, child.GetName())
}

func deadline(waitMS uint32) (time.Time, error) {
	if waitMS > input.MaxWaitMS {
		return time.Time{}, problem.Limit("waitMs", "30000 milliseconds", "wait less, and ask for the rerun again")
	}
	return time.Now().Add(time.Duration(waitMS) * time.Millisecond), nil
}
