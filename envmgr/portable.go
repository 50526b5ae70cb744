package envmgr

import (
	"context"
	"fmt"
	"slices"
)

// Portable is an environment with its finished revisions, in the form in which it
// follows a workspace to another runner. Shared environments belong to their
// runner and do not follow.
type Portable struct {
	Environment Environment `json:"environment"`
	Revisions   []Revision  `json:"revisions"`
}

// active returns the environments that were not left behind by a workspace.
func (s *Service) active(ctx context.Context) ([]Environment, error) {
	all, err := s.records.Environments(ctx)
	return slices.DeleteFunc(all, func(e Environment) bool { return e.Branch != "" }), err
}

// Portables returns an agent's environments in a branch, or its active ones for "".
func (s *Service) Portables(ctx context.Context, agent, branch string) ([]Portable, error) {
	s.edit.Lock()
	defer s.edit.Unlock()
	return s.portable(ctx, agent, branch)
}

func (s *Service) portable(ctx context.Context, agent, branch string) ([]Portable, error) {
	all, err := s.records.Environments(ctx)
	if err != nil {
		return nil, err
	}
	var out []Portable
	for _, e := range all {
		if e.Agent != agent || e.Shared || e.Branch != branch {
			continue
		}
		revs, err := s.records.Revisions(ctx, e.ID)
		if err != nil {
			return nil, err
		}
		e.Branch = ""
		out = append(out, Portable{e, slices.DeleteFunc(revs, func(r Revision) bool { return r.State == Building })})
	}
	return out, nil
}

// Retire assigns an agent's active environments to a branch and cancels their changes.
func (s *Service) Retire(ctx context.Context, agent, branch string) error {
	s.edit.Lock()
	defer s.edit.Unlock()
	all, err := s.portable(ctx, agent, "")
	if err != nil {
		return err
	}
	for _, p := range all {
		p.Environment.Branch = branch
		if err := s.records.Save(ctx, &p.Environment); err != nil {
			return err
		}
	}
	builds, err := s.buildsIn(ctx, branch)
	for _, b := range builds {
		b.cancel(ErrCancel)
	}
	return err
}

// AwaitRetired waits for the changes that Retire cancelled.
func (s *Service) AwaitRetired(ctx context.Context, branch string) error {
	builds, err := s.buildsIn(ctx, branch)
	for _, b := range builds {
		select {
		case <-b.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return err
}

func (s *Service) buildsIn(ctx context.Context, branch string) ([]*build, error) {
	building, err := s.records.Building(ctx)
	var builds []*build
	for _, rev := range building {
		env, err := s.records.Environment(ctx, rev.Environment)
		if err != nil {
			return nil, err
		}
		s.mu.Lock()
		if b := s.builds[rev.ID]; b != nil && env.Branch == branch {
			builds = append(builds, b)
		}
		s.mu.Unlock()
	}
	return builds, err
}

// Import makes an environment of another runner active here under the same ids.
// The store must already keep the trees of its revisions. It replaces an older
// copy and can be repeated.
func (s *Service) Import(ctx context.Context, p Portable) error {
	return s.importShowing(ctx, p, p.Environment.Head)
}

// ImportLatest is Import for an environment that continues the copy here, as after a handover.
// A revision that the other runner has removed loses its pin. It is removed here only if this runner would not keep it either.
func (s *Service) ImportLatest(ctx context.Context, p Portable) error {
	if err := s.Import(ctx, p); err != nil {
		return err
	}
	s.edit.Lock()
	defer s.edit.Unlock()
	here, err := s.records.Revisions(ctx, p.Environment.ID)
	if err != nil {
		return err
	}
	missing := map[string]bool{}
	for i := range here {
		rev := &here[i]
		// A revision that the other runner never had belongs to a branch: its number is unused there, or another's.
		wasKnown := rev.Number <= p.Environment.Revisions
		numberInUse := slices.ContainsFunc(p.Revisions, func(r Revision) bool { return r.Number == rev.Number })
		missing[rev.ID] = wasKnown && !numberInUse && rev.State != Building
		if missing[rev.ID] && rev.Pinned {
			rev.Pinned = false
			if err := s.records.Save(ctx, nil, rev); err != nil {
				return err
			}
		}
	}
	toKeep, err := s.revisionsToKeep(ctx)
	if err != nil {
		return err
	}
	awaited, err := s.awaitedRevisions(ctx)
	if err != nil {
		return err
	}
	expired := sortRevisions(p.Environment, here, toKeep(p.Environment), awaited, map[string]*Revision{})
	expired = slices.DeleteFunc(expired, func(id string) bool { return !missing[id] })
	if len(expired) == 0 {
		return nil
	}
	return s.records.DeleteRevisions(ctx, expired)
}

// importShowing unpacks only the revision shown.
func (s *Service) importShowing(ctx context.Context, p Portable, shown string) error {
	if err := s.saveImported(ctx, p); err != nil {
		return fmt.Errorf("import environment %s: %w", p.Environment.ID, err)
	}
	for _, rev := range p.Revisions {
		place := s.prefixes.Hide
		if rev.ID == shown {
			place = s.prefixes.Show
		}
		if rev.State != Ready {
			continue
		}
		if err := place(ctx, rev); err != nil {
			return fmt.Errorf("import revision %s: %w", rev.ID, err)
		}
	}
	return nil
}

func (s *Service) saveImported(ctx context.Context, p Portable) error {
	s.edit.Lock()
	defer s.edit.Unlock()
	env := p.Environment
	if have, err := s.records.Environment(ctx, env.ID); err == nil {
		if have.Agent != env.Agent || have.Shared {
			return Refuse(Invalid, "environmentId", "delete it on one of the runners", "the id belongs to another agent here")
		}
		env.Revisions = max(env.Revisions, have.Revisions)
	}
	var revs []*Revision
	for _, rev := range p.Revisions {
		have, err := s.records.Revision(ctx, rev.ID)
		if err == nil && have.Environment != env.ID {
			return Refuse(Invalid, "revisionId", "delete it on one of the runners", "the id belongs to another environment here")
		}
		rev.Imported = err != nil || have.Imported
		if other, err := s.records.ByKey(ctx, rev.Agent, rev.Key); err == nil && other.ID != rev.ID {
			rev.Key, rev.KeyHash = "", "" // keys are unique per runner
		}
		revs = append(revs, &rev)
	}
	if err := s.resolveName(ctx, &env); err != nil {
		return err
	}
	return s.records.Save(ctx, &env, revs...)
}

// resolveName renames the environment that has env's name, typically a shipped
// copy of env. A shared environment keeps its name, and env is renamed instead.
func (s *Service) resolveName(ctx context.Context, env *Environment) error {
	all, err := s.active(ctx)
	for _, other := range all {
		switch {
		case other.ID == env.ID || other.Agent != env.Agent || FoldName(other.Name) != FoldName(env.Name):
		case other.Shared:
			env.Name = uniqueName(*env)
		default:
			other.Name = uniqueName(other)
			return s.records.Save(ctx, &other)
		}
	}
	return err
}

func uniqueName(e Environment) string {
	const suffix = 6
	return fmt.Sprintf("%.*s-%s", MaxName-suffix-1, e.Name, e.ID[max(0, len(e.ID)-suffix):])
}

// CheckHost returns an error for an imported revision that this host cannot run.
func (r Revision) CheckHost() error {
	if !r.Imported {
		return nil
	}
	return r.Platform.check()
}
