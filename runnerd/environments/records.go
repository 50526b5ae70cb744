package environments

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"skerry.internal/envmgr"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
)

// Records implements envmgr.Records in the journal.
type Records struct{ Journal *journal.Journal }

func missing(field, what string) error {
	remedy := "use an ID (rev_...) from skerry env history"
	if what == "environment" {
		remedy = "choose a name or ID from skerry env list; other agents' environments are private unless they are shared bases"
	}
	return envmgr.Refuse(envmgr.NotFound, field, remedy, "no such %s", what)
}

func decode[T any](body []byte, err error, field, what string) (T, error) {
	var v T
	if errors.Is(err, journal.ErrNotFound) {
		return v, missing(field, what)
	}
	if err == nil {
		err = json.Unmarshal(body, &v)
	}
	if err != nil {
		return v, fmt.Errorf("read %s: %w", what, err)
	}
	return v, nil
}

func decodeAll[T any](bodies [][]byte, err error, what string) ([]T, error) {
	all := make([]T, 0, len(bodies))
	for _, b := range bodies {
		v, err := decode[T](b, nil, "", what)
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	return all, err
}

// Environment implements envmgr.Records.
func (r Records) Environment(ctx context.Context, id string) (envmgr.Environment, error) {
	body, err := r.Journal.EnvironmentBody(ctx, id)
	return decode[envmgr.Environment](body, err, "environmentId", "environment")
}

// Environments implements envmgr.Records.
func (r Records) Environments(ctx context.Context) ([]envmgr.Environment, error) {
	bodies, err := r.Journal.EnvironmentBodies(ctx)
	return decodeAll[envmgr.Environment](bodies, err, "environment")
}

// Revision implements envmgr.Records.
func (r Records) Revision(ctx context.Context, id string) (envmgr.Revision, error) {
	body, err := r.Journal.RevisionBody(ctx, id)
	return decode[envmgr.Revision](body, err, "revisionId", "revision")
}

// Revisions implements envmgr.Records.
func (r Records) Revisions(ctx context.Context, environment string) ([]envmgr.Revision, error) {
	bodies, err := r.Journal.RevisionBodies(ctx, environment)
	return decodeAll[envmgr.Revision](bodies, err, "revision")
}

// Building implements envmgr.Records.
func (r Records) Building(ctx context.Context) ([]envmgr.Revision, error) {
	bodies, err := r.Journal.BuildingRevisions(ctx)
	return decodeAll[envmgr.Revision](bodies, err, "revision")
}

// ByKey implements envmgr.Records.
func (r Records) ByKey(ctx context.Context, agent, key string) (envmgr.Revision, error) {
	body, err := r.Journal.RevisionByKey(ctx, agent, key)
	return decode[envmgr.Revision](body, err, "idempotencyKey", "revision")
}

// Save implements envmgr.Records.
func (r Records) Save(ctx context.Context, env *envmgr.Environment, revisions ...*envmgr.Revision) error {
	var stored *journal.Environment
	if env != nil {
		body, err := json.Marshal(env)
		if err != nil {
			return fmt.Errorf("save environment: %w", err)
		}
		stored = &journal.Environment{ID: env.ID, Agent: env.Agent, Name: envmgr.FoldName(env.Name), Body: body}
		if env.Branch != "" {
			stored.Name += "/" + env.ID // no valid name has a slash
		}
	}
	var list []journal.Revision
	for _, rev := range revisions {
		body, err := json.Marshal(rev)
		if err != nil {
			return fmt.Errorf("save revision: %w", err)
		}
		list = append(list, journal.Revision{ID: rev.ID, Environment: rev.Environment, Agent: rev.Agent, Building: rev.State == envmgr.Building, Key: rev.Key, Body: body, End: r.end(ctx, rev)})
	}
	err := r.Journal.SaveEnvironment(ctx, stored, list...)
	if errors.Is(err, journal.ErrNameTaken) {
		return envmgr.Refuse(envmgr.NameTaken, "name", "choose another name, or use that one", "there is an environment %q already", env.Name)
	}
	return err
}

// Delete implements envmgr.Records.
func (r Records) Delete(ctx context.Context, environment string) error {
	return r.Journal.DeleteEnvironment(ctx, environment)
}

// DeleteRevisions implements envmgr.Records.
func (r Records) DeleteRevisions(ctx context.Context, ids []string) error {
	return r.Journal.DeleteRevisions(ctx, ids)
}

// end describes the outcome of a change for its agent's inbox; nil while it runs.
func (r Records) end(ctx context.Context, rev *envmgr.Revision) *skerryv1.Execution {
	if rev.State == envmgr.Building {
		return nil
	}
	env, _ := r.Environment(ctx, rev.Environment) // an import saves it later, and reports nothing
	change := strings.Join(append([]string{string(rev.Operation)}, rev.Change.Packages...), " ")
	text := fmt.Sprintf("environment %q, revision %d (%.100s): %s", env.Name, rev.Number, change, rev.State)
	if rev.State == envmgr.Failed && rev.Failure != nil {
		text += fmt.Sprintf(": %.400s", strings.Join(strings.Fields(rev.Failure.Detail), " "))
	}
	return &skerryv1.Execution{Id: rev.ID, Agent: rev.Agent, State: string(rev.State), Verdict: &skerryv1.Verdict{Detail: strings.ToValidUTF8(text, "")}}
}
