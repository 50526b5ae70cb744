package launch

import (
	"context"
	"errors"
	"slices"

	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/host/binds"
	"skerry.internal/sandbox"
)

// bindHook mounts a user's files from the host. Their paths and the grant may have changed since the last start.
func bindHook(resolver *binds.Resolver, accounts Accounts) hook {
	return hook{complete: func(ctx context.Context, r *request, p *sandbox.Policy) error {
		if len(r.Instance.Sandbox.Binds.Mounts) == 0 {
			return nil
		}
		settings, q := r.settings.Binds, r.Instance.Sandbox.Binds
		settings.Account = binds.Account(accounts[q.Project])
		plan, err := resolver.Resolve(ctx, settings, q)
		if e, ok := errors.AsType[*problem.Error](err); ok {
			return refuse("cannot mount its binds again (%s): %s; %s, or create a new container", e.Field, e.Message, e.Remedy)
		} else if err != nil {
			return err
		}
		p.Root.Scratch = slices.Concat(p.Root.Scratch, plan.Mounts)
		if !plan.NeedsUser() {
			return nil
		}
		p.Root.BindUser = &plan.User
		if r.owner.uid >= 0 {
			p.Groups = slices.Concat(p.Groups, p.Root.BindGroups())
		}
		return nil
	}}
}

// CheckBinds refuses an instance before it exists, so that another runner can take it.
func (l *Launcher) CheckBinds(ctx context.Context, q binds.Request) error {
	settings := l.cfg.Settings().Binds
	settings.Account = binds.Account(l.cfg.Accounts[q.Project])
	_, err := l.cfg.Binds.Resolve(ctx, settings, q)
	return err
}
