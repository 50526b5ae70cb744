package envmgr

import (
	"context"
	"slices"
)

// Fork returns a new environment for agent whose only revision has the content of
// p's head. It stores nothing, and reports false if p has no head.
func (s *Service) Fork(p Portable, agent string) (Portable, bool) {
	from := p.Environment
	i := slices.IndexFunc(p.Revisions, func(r Revision) bool { return r.ID == from.Head })
	if i < 0 {
		return Portable{}, false
	}
	env := Environment{ID: s.cfg.NewID("env"), Head: s.cfg.NewID("rev"), Agent: agent, Name: from.Name, Language: from.Language,
		Manager: from.Manager, Revisions: 1, Created: s.cfg.Now()}
	rev := p.Revisions[i]
	rev.ID, rev.Environment, rev.Agent, rev.Number = env.Head, env.ID, agent, 1
	rev.Parent, rev.Key, rev.KeyHash, rev.Steps, rev.Pinned = "", "", "", nil, false
	return Portable{env, []Revision{rev}}, true
}

// ImportFork is Import for a result of Fork. Its files are unpacked on first use.
func (s *Service) ImportFork(ctx context.Context, p Portable) error {
	return s.importShowing(ctx, p, "")
}
