package files

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// Start fills the copies of a container whose sandbox is about to start. A Finish must follow.
func (s *Store) Start(ctx context.Context, container, instance string) error {
	u := s.user(container)
	if u.ID == "" {
		return nil
	}
	u.Instance, u.Mounts = instance, slices.Clone(u.Mounts)
	if err := s.findReplicas(ctx, u); err != nil {
		return err
	}
	s.setUser(u)
	return s.push(ctx, u, true)
}

// findReplicas accepts new ones, as after a move, unless the earlier ones had changes.
func (s *Store) findReplicas(ctx context.Context, u user) error {
	ids := map[string]string{}
	for i, m := range u.Mounts {
		if ids[m.Volume] == "" {
			identity, err := s.dial(u, m).Identify(ctx)
			if err != nil {
				return err
			}
			ids[m.Volume] = identity.ID
		}
		if u.Active && !m.ReadOnly && m.Replica != ids[m.Volume] {
			return errReplaced
		}
		u.Mounts[i].Replica = ids[m.Volume]
	}
	return nil
}

// Push copies the client's changes to a container that has started. Without a change, it makes no call.
func (s *Store) Push(ctx context.Context, container string) error {
	if u := s.user(container); u.Active {
		return s.push(ctx, u, false)
	}
	return nil
}

// push pulls first if a container may have changed the same files.
func (s *Store) push(ctx context.Context, u user, starting bool) error {
	return whileMoving(func() error {
		err := s.pushOnce(ctx, u, pushMode{starting: starting})
		if !errors.Is(err, errContested) {
			return err
		}
		for _, writer := range s.writers(u.Mounts) {
			_ = s.pull(ctx, writer) // its own pull reports a failure
		}
		return s.pushOnce(ctx, u, pushMode{starting: starting, pulled: true})
	})
}

// pushOnce takes the read-only replicas by themselves, because many containers may be waiting for those.
func (s *Store) pushOnce(ctx context.Context, u user, mode pushMode) error {
	var readOnly, writable []mount
	for _, m := range u.Mounts {
		if slices.ContainsFunc(u.Mounts, func(other mount) bool { return other.Replica == m.Replica && !other.ReadOnly }) {
			writable = append(writable, m)
		} else {
			readOnly = append(readOnly, m)
		}
	}
	if err := s.pushTo(ctx, u, readOnly, mode, false); err != nil {
		return err
	}
	return s.pushTo(ctx, u, writable, mode, mode.starting)
}

// pushTo activates a user under the locks, so that no other push discards its writes.
func (s *Store) pushTo(ctx context.Context, u user, mounts []mount, mode pushMode, activate bool) error {
	views := s.lock(func(user) []mount { return mounts }, u)
	defer views.unlock()
	for _, v := range views {
		if err := newPusher(v, mode).run(ctx); errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("%w; a bind that is copied must be readable, so bind only the parts that you need", err)
		} else if err != nil {
			return err
		}
	}
	if err := views.save(); err != nil || !activate {
		return err
	}
	u.Active, u.Failed = true, false
	s.sources.set(u.ID, u.writable())
	return s.saveUser(u)
}
