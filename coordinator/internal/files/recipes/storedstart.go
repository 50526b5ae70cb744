package recipes

import (
	"context"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const variablesLost = "the leading coordinator changed, and the values of its variables were not stored"

// encodeStart returns what another leader needs to submit the command of a plain rerun.
func encodeStart(recipe string, ask *skerryv1.RerunArtifactRequest) ([]byte, error) {
	request := &skerryv1.RerunArtifactRequest{Network: ask.GetNetwork(), WritableVolumes: ask.GetWritableVolumes()}
	return proto.Marshal(&skerryv1.RerunProgress{Recipe: recipe, HasVariables: len(ask.GetEnv()) > 0, Request: request})
}

// pendingStart returns nil if the command of a plain rerun is known to be submitted.
func pendingStart(child *raftlogv1.Agent) *skerryv1.RerunProgress {
	return decodeProgress(child.GetRerun().GetStart())
}

// startCommand submits the command of a plain rerun.
func (r *Reruns) startCommand(ctx context.Context, s *start, command *skerryv1.HeldRequest) {
	s.execution, s.err = r.submit(ctx, s.id, command)
	r.settle(ctx, s)
}

// resumeStart submits the command of a plain rerun, unless an earlier leader has done so.
func (r *Reruns) resumeStart(ctx context.Context, s *start, pending *skerryv1.RerunProgress) {
	var recipe *skerryv1.Recipe
	s.err = r.repeat(ctx, s.id, func(ctx context.Context) (err error) {
		if s.execution, err = r.submitted(ctx, s.id); err != nil || s.execution != "" {
			return err
		}
		recipe, err = r.recipeOf(ctx, pending)
		return err
	})
	if s.err == nil && s.execution == "" {
		s.execution, s.err = r.submit(ctx, s.id, requestOf(recipe, pending.GetRequest()))
	}
	r.settle(ctx, s)
}

func (r *Reruns) recipeOf(ctx context.Context, pending *skerryv1.RerunProgress) (*skerryv1.Recipe, error) {
	if pending.GetHasVariables() {
		return nil, problem.Invalid("env", "start another rerun", variablesLost)
	}
	record := r.store.Read().ArtifactVersion(pending.GetRecipe())
	if record == nil {
		return nil, problem.Missing("artifact", "its recipe was released")
	}
	return r.recipes.Document(ctx, record)
}

// settle stores how a start has ended, and deletes the fork of a refused one. If some coordinator is too
// old to store a refusal, the fork stays until it expires, and only this leader knows the cause.
func (r *Reruns) settle(ctx context.Context, s *start) {
	if s.err != nil && !s.refused() {
		return
	}
	op := &raftlogv1.SettleRerun{Agent: s.id}
	if s.refused() {
		op.Refusal = input.Clip(sentence(s.err), 2*input.MaxDetail)
	}
	for ctx.Err() == nil && pendingStart(r.store.Read().Agent(s.id)) != nil {
		if _, err := r.store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_SettleRerun{SettleRerun: op}}); err != nil {
			pause.For(ctx, startRetry)
		}
	}
	r.deleteIfRefused(ctx, s.id)
}
