package envmgr

import (
	"context"
	"reflect"
	"slices"
)

// builtBefore returns a ready revision of any agent that this runner built from the
// same lock and sources as rev, or nil. Such a build starts empty and runs only
// the code of the locked archives, so its agent had no other influence on it.
func (s *Service) builtBefore(ctx context.Context, rev Revision) (*Revision, error) {
	if rev.Operation != OpRebuild || len(rev.Steps) > 0 || rev.Change.Pip != nil || !rev.Change.Lock.hasAllDigests() {
		return nil, nil //nolint:nilnil // it must be built
	}
	rev, err := s.records.Revision(ctx, rev.ID) // compare stored forms
	if err != nil {
		return nil, err
	}
	all, err := s.records.Environments(ctx)
	for _, env := range all {
		revisions, err := s.records.Revisions(ctx, env.ID)
		if err != nil {
			return nil, err
		}
		for _, r := range revisions {
			// An interpreter of the host may have changed since then.
			if r.State == Ready && !r.Imported && r.Platform.Interpreter == "" && r.Manager == rev.Manager && reflect.DeepEqual(r.Change, rev.Change) {
				return &r, nil
			}
		}
	}
	return nil, err
}

func (l Lock) hasAllDigests() bool {
	return !slices.ContainsFunc(l.Layers, func(layer Layer) bool {
		return slices.ContainsFunc(layer.Packages, func(p Package) bool { return p.SHA256 == "" })
	})
}
