package envmgr

import (
	"context"
	"slices"
)

// Owned returns an agent's environments whose branch matches, where "" stands for
// the active ones. Shared environments belong to the runner and are left out.
func (s *Service) Owned(ctx context.Context, agent string, match func(branch string) bool) (owned []Portable, err error) {
	all, err := s.records.Environments(ctx)
	for _, e := range all {
		if e.Agent != agent || e.Shared || !match(e.Branch) {
			continue
		}
		revs, err := s.records.Revisions(ctx, e.ID)
		if err != nil {
			return nil, err
		}
		owned = append(owned, Portable{e, revs})
	}
	return owned, err
}

// Erase deletes environments with their files. It fails for one that is being changed.
func (s *Service) Erase(ctx context.Context, envs []Portable) error {
	for _, p := range envs {
		if err := s.forget(ctx, p.Environment.ID); err != nil {
			return err
		}
	}
	s.changed(context.WithoutCancel(ctx))
	return s.Collect(ctx)
}

// Changing reports whether an agent has a change in progress.
func (s *Service) Changing(ctx context.Context, agent string) (bool, error) {
	building, err := s.records.Building(ctx)
	return slices.ContainsFunc(building, func(r Revision) bool { return r.Agent == agent }), err
}
