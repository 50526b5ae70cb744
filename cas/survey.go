package cas

import (
	"context"
	"errors"
	"fmt"
)

// DamageReport says which objects are needed but damaged or missing, and what needs them.
type DamageReport struct {
	// Objects have a kind and a digest only. What a damaged directory, chunk list or
	// commit refers to is unknown until that has been repaired.
	Objects []Ref
	Roots   []DamagedRoot
}

// DamagedRoot is a head, pin or lease that needs a damaged object.
type DamagedRoot struct {
	Name string
	Head bool
	// HistoryOnly: a head's latest commit and its tree are intact.
	HistoryOnly bool
	// Path is the first affected path, "." for the root directory, or "" for a commit.
	Path string
}

// DamageEvents counts how often damage was found since the store was opened.
func (s *Store) DamageEvents() int64 { return s.doubt.times.Load() }

// SurveyDamage reports what the known damage affects. It reads commits, directories
// and chunk lists but no file data, and nothing while the store is Sound. If nothing
// is affected, the store is Sound again.
func (s *Store) SurveyDamage(ctx context.Context) (DamageReport, error) {
	release, err := s.enter(ctx)
	if err != nil {
		return DamageReport{}, err
	}
	defer release()
	if s.Sound() {
		return DamageReport{}, nil
	}
	s.maint.RLock()
	defer s.maint.RUnlock()
	events := s.DamageEvents()
	v := &survey{store: s, paths: map[provenKey]string{}}
	if err := errors.Join(v.heads(ctx), v.pins(ctx), s.index.Failed()); err != nil {
		return DamageReport{}, fmt.Errorf("survey damage: %w", err)
	}
	if len(v.report.Objects) == 0 {
		if err := s.dispel(events); err != nil {
			s.log.Warn("cannot record that the store is intact", "error", err)
		}
	}
	return v.report, nil
}

type survey struct {
	store *Store
	// paths has the first damaged path below each visited object, or "" if it is intact.
	paths  map[provenKey]string
	report DamageReport
}

func (v *survey) heads(ctx context.Context) error {
	heads, err := v.store.heads()
	if err != nil {
		return err
	}
	shallow, err := shallowCommits(v.store.meta)
	if err != nil {
		return err
	}
	for _, h := range heads {
		if err := v.head(ctx, h, shallow); err != nil {
			return err
		}
	}
	return nil
}

func (v *survey) head(ctx context.Context, h Head, shallow map[Digest]bool) error {
	path, err := v.tree(ctx, KindDirectory, h.Tree)
	root, damaged := DamagedRoot{Name: h.Name, Head: true, Path: path}, path != ""
	for d := h.Commit; err == nil && !d.IsZero(); {
		var c Commit
		if c, err = v.store.readCommit(d); unreadable(err) {
			v.lacks(KindCommit, d)
			root.HistoryOnly = root.HistoryOnly || !damaged && d != h.Commit
			damaged, err = true, nil
			break
		}
		if err != nil {
			break
		}
		if path, err = v.tree(ctx, KindDirectory, c.Tree); path != "" && !damaged {
			root.HistoryOnly, root.Path, damaged = true, path, true
		}
		if shallow[d] {
			break
		}
		d = c.Parent
	}
	if damaged {
		v.report.Roots = append(v.report.Roots, root)
	}
	return err
}

func (v *survey) pins(ctx context.Context) error {
	all, err := readPinned(v.store.meta)
	if err != nil {
		return err
	}
	for _, p := range all {
		path, err := v.tree(ctx, KindDirectory, p.Tree)
		if err != nil {
			return err
		}
		if path != "" {
			v.report.Roots = append(v.report.Roots, DamagedRoot{Name: p.Name, Path: path})
		}
	}
	return nil
}

func unreadable(err error) bool { return errors.Is(err, ErrCorrupt) || errors.Is(err, ErrNotFound) }

func (v *survey) lacks(kind Kind, d Digest) string {
	if key := (provenKey{kind, d}); v.paths[key] == "" {
		v.paths[key] = "."
		v.report.Objects = append(v.report.Objects, Ref{Kind: kind, Digest: d})
	}
	return "."
}

// tree returns the first damaged path below an object, or "".
func (v *survey) tree(ctx context.Context, kind Kind, d Digest) (first string, err error) {
	if kind == KindBlob {
		if v.store.index.Has(d.sum) && !v.store.isDamaged(d) {
			return "", nil
		}
		return v.lacks(kind, d), nil
	}
	if path, seen := v.paths[provenKey{kind, d}]; seen {
		return path, nil
	}
	if err := ctx.Err(); err != nil {
		return "", err
	}
	refs, err := v.children(kind, d)
	if unreadable(err) {
		return v.lacks(kind, d), nil
	}
	for i := 0; err == nil && i < len(refs); i++ {
		var path string
		if path, err = v.tree(ctx, refs[i].Kind, refs[i].Digest); path != "" && first == "" {
			first = below(refs[i].Name, path)
		}
	}
	v.paths[provenKey{kind, d}] = first
	return first, err
}

// children is References with the names of files too.
func (v *survey) children(kind Kind, d Digest) ([]Ref, error) {
	if kind == KindChunkList {
		list, err := v.store.readChunkList(d)
		if err != nil {
			return nil, err
		}
		return chunkReferences(list), nil
	}
	dir, err := v.store.readDir(d)
	if err != nil {
		return nil, err
	}
	var refs []Ref
	for i := range dir.Entries {
		for _, r := range (&Directory{Entries: dir.Entries[i : i+1]}).references() {
			refs = append(refs, Ref{Kind: r.Kind, Digest: r.Digest, Name: dir.Entries[i].Name})
		}
	}
	return refs, nil
}

func below(name, path string) string {
	if path == "." && name != "" {
		return name
	}
	return joinPath(name, path)
}
