package files

import (
	"context"
	"errors"
	"slices"

	"skerry.internal/internal/linux/bindcopy"
)

var (
	errMoving = errors.New("it changed while it was copied; try again")
	// errShared asks for a pull that includes the other writers.
	errShared = errors.New("another container may have moved the deleted files")
)

// whileMoving repeats a transfer during which a file changed.
func whileMoving(transfer func() error) (err error) {
	for range 5 {
		if err = transfer(); !errors.Is(err, errMoving) {
			break
		}
	}
	return err
}

// Pull copies a container's changes to the client.
func (s *Store) Pull(ctx context.Context, container string) error {
	return s.pull(ctx, s.user(container))
}

// Finish is Pull for a container that has stopped. Until it succeeds, no new container shares its writable copies.
func (s *Store) Finish(ctx context.Context, container string) error {
	u := s.user(container)
	if !u.Active {
		return nil
	}
	if err := s.pull(ctx, u); err != nil {
		u.Failed = true
		s.setUser(u)
		_ = s.saveUser(u) // it stays active either way
		return err
	}
	u.Active, u.Failed = false, false
	s.sources.set(container, nil)
	return s.saveUser(u)
}

// deletions says what a pull does about the files that a replica has lost.
type deletions int

const (
	apply deletions = iota
	refuse
	postpone
)

// pull deletes a file only together with the writes of all containers that could have moved it.
func (s *Store) pull(ctx context.Context, u user) error {
	attempt := func(mode deletions, users ...user) error {
		return whileMoving(func() error { return s.pullOnce(ctx, mode, users) })
	}
	err := attempt(refuse, u)
	if !errors.Is(err, errShared) {
		return err
	}
	if attempt(apply, s.connected(u)...) == nil {
		return nil
	}
	return attempt(postpone, u) // the last of the writers applies them
}

// connected returns a user, and the writers that share files with it, directly or through others.
func (s *Store) connected(u user) []user {
	all, seen := []user{u}, map[string]bool{u.ID: true}
	for i := 0; i < len(all); i++ {
		for _, other := range s.writers(all[i].writable()) {
			if !seen[other.ID] {
				all, seen[other.ID] = append(all, other), true
			}
		}
	}
	return all
}

func (s *Store) pullOnce(ctx context.Context, mode deletions, users []user) error {
	views := s.lock(user.writable, users...)
	defer views.unlock()
	plans, err := survey(ctx, views)
	if err != nil {
		return err
	}
	if mode == refuse && slices.ContainsFunc(plans, (*plan).deletes) && len(s.connected(users[0])) > 1 {
		return errShared
	}
	for _, p := range plans {
		if err := p.decide(ctx); err != nil {
			return err
		}
	}
	t := transaction{views: views, plans: plans, postpone: mode == postpone}
	err = t.run(ctx)
	t.cleanUp()
	if err != nil {
		return err
	}
	return views.save()
}

// survey lists again after a deletion, because a listing can miss a file that is being moved.
func survey(ctx context.Context, all views) (plans []*plan, _ error) {
	for _, v := range all {
		if err := v.openClient(); err != nil {
			return nil, err
		}
		if err := v.checkRemoved(ctx); err != nil {
			return nil, err
		}
		p := &plan{view: v, byName: map[string]*change{}}
		if err := p.compare(ctx); err != nil {
			return nil, err
		}
		plans = append(plans, p)
	}
	if !slices.ContainsFunc(plans, (*plan).deletes) {
		return plans, nil
	}
	for _, p := range plans {
		gone := p.gone
		if err := p.compare(ctx); err != nil {
			return nil, err
		}
		p.gone = slices.DeleteFunc(gone, func(name string) bool { return p.there[name].Type != bindcopy.Missing })
	}
	return plans, nil
}
