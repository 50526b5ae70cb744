package rpc

import (
	"context"
	"maps"
	"net/http"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/internal/linux/condastub"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
)

// useEnvironment gives a launch the head of an environment; "" gives it none.
func (s *submitter) useEnvironment(ctx context.Context, h http.Header, id string, l *execution.Launch) (*skerryv1.EnvironmentUse, error) {
	if id == "" {
		return nil, nil //nolint:nilnil // it asked for none
	}
	env, rev, err := s.environmentHead(ctx, h, "options.environmentId", id)
	if err != nil {
		return nil, err
	}
	return giveEnvironment(env, rev, l), nil
}

// environmentHead finds what a call names in a field, as it is now, or as it was when a held command was accepted.
func (s *submitter) environmentHead(ctx context.Context, h http.Header, field, id string) (env envmgr.Environment, rev envmgr.Revision, err error) {
	if s.environments == nil {
		return env, rev, unsupported(field, "this runner keeps no environments", "use another runner, or ask the runner's admin (environments.enabled)")
	}
	if j := joinerOf(ctx); j != nil {
		return j.environment.Environment, j.environment.Revision, nil
	}
	c := callerOf(h)
	if root := (envmgr.Caller{Agent: h.Get(skerryv1.HeaderFamily)}); root.Agent != "" && root.Agent != c.Agent {
		if e, err := s.environments.Get(ctx, root, id); err == nil && strings.HasPrefix(e.Name, skerryv1.InheritedPrefix) {
			c = root
		}
	}
	if env, rev, err = s.environments.Head(ctx, c, id); err == nil {
		rev, err = s.acceptedRevision(ctx, h, c, rev)
	}
	if err == nil {
		err = rev.CheckHost()
	}
	if err != nil {
		err = inField(field, err)
	}
	return env, rev, err
}

// giveEnvironment lets a launch see a revision.
func giveEnvironment(env envmgr.Environment, rev envmgr.Revision, l *execution.Launch) *skerryv1.EnvironmentUse {
	vars := envmgr.CommandVariables(env, rev)
	vars[condastub.NameVariable] = strings.TrimPrefix(env.Name, skerryv1.InheritedPrefix)
	if env.Manager == "conda" {
		vars["CONDA_DEFAULT_ENV"] = vars[condastub.NameVariable]
	}
	maps.Copy(vars, l.Env)
	l.Environment, l.Env = rev.ID, vars
	return &skerryv1.EnvironmentUse{EnvironmentId: env.ID, Name: env.Name, RevisionId: rev.ID, Revision: rev.Number}
}
