package files

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/linux/bindcopy"
)

// view is the part of a locked replica that some mounts show, with both of its sides.
type view struct {
	*replica
	store  *Store
	remote remote
	// mounts has outer ones first. The client lacks those in removed.
	mounts, removed []mount
	client          client
}

type views []*view

func allMounts(u user) []mount { return u.Mounts }

// lock takes the replicas in the order of their IDs. Each is reached through the first of its users.
func (s *Store) lock(mountsOf func(user) []mount, users ...user) views {
	byID := map[string]*view{}
	for _, u := range users {
		for _, m := range mountsOf(u) {
			if byID[m.Replica] == nil {
				byID[m.Replica] = &view{replica: s.replica(m.Replica), store: s, remote: s.dial(u, m)}
			}
			byID[m.Replica].mounts = append(byID[m.Replica].mounts, m)
		}
	}
	all := slices.SortedFunc(maps.Values(byID), func(a, b *view) int { return cmp.Compare(a.ID, b.ID) })
	for _, v := range all {
		slices.SortFunc(v.mounts, func(a, b mount) int { return cmp.Compare(a.Top, b.Top) })
		v.mu.Lock()
	}
	return all
}

func (all views) unlock() {
	for _, v := range all {
		v.client.close()
		v.mu.Unlock()
	}
}

func (all views) save() error {
	for _, v := range all {
		if !v.unsaved {
			continue
		}
		if err := v.store.write(v.ID+replicaSuffix, v.replica); err != nil {
			return fmt.Errorf("save the listener's state: %w", err)
		}
		v.unsaved = false
	}
	return nil
}

func (v *view) openClient() error {
	var found []mount
	for _, m := range v.mounts {
		switch err := v.client.add(m); {
		case errors.Is(err, fs.ErrNotExist):
			v.store.cfg.Warn("bind mount " + m.Source + ": it was removed or replaced, so nothing is copied")
			v.removed = append(v.removed, m)
		case err != nil:
			return fmt.Errorf("bind mount %s: %w", m.Source, err)
		default:
			found = append(found, m)
		}
	}
	v.mounts = found
	return nil
}

// topsOf leaves out those that are inside an earlier one.
func topsOf(mounts []mount) (tops []string) {
	for _, m := range mounts {
		if !withinAny(m.Top, tops) {
			tops = append(tops, m.Top)
		}
	}
	return tops
}

func (v *view) recordsWhere(match func(name string) bool) map[string]record {
	found := map[string]record{}
	for name, r := range v.Records {
		if match(name) {
			found[name] = r
		}
	}
	return found
}

const notCopied = "sockets, pipes and devices in a bind mount are not copied"

func isTemporary(name string) bool { return strings.HasPrefix(path.Base(name), temporaryPrefix) }

// list returns the container's side.
func (v *view) list(ctx context.Context) (tree, error) {
	now, tops := tree{}, topsOf(v.mounts)
	budgets := make([]budget, len(tops))
	err := v.remote.List(ctx, tops, func(e bindcopy.Entry) error {
		i := slices.IndexFunc(tops, func(top string) bool { return within(e.Name, top) })
		switch {
		case i < 0 || now[e.Name].Type != bindcopy.Missing:
			return nil
		case e.Name != tops[i] && now[path.Dir(e.Name)].Type != bindcopy.Directory, isTemporary(e.Name):
		case e.Type == bindcopy.Other:
			v.store.cfg.Warn(notCopied)
		default:
			now[e.Name] = e.Stamp
		}
		return about(tops[i], budgets[i].add(e.Name, e.Stamp))
	})
	if err != nil {
		return nil, err
	}
	if err := v.identify(ctx); err != nil {
		return nil, err
	}
	v.doubtNewFiles(now)
	for name, r := range v.Records {
		if withinAny(name, tops) {
			v.set(name, r.observe(now[name]))
		}
	}
	return now, nil
}

var errReplaced = errors.New("the runner has lost its copy of the bind mounts")

// identify follows a read, so that it also notices a failure of the runner just before that.
func (v *view) identify(ctx context.Context) error {
	identity, err := v.remote.Identify(ctx)
	if err != nil {
		return err
	}
	if identity.ID != v.ID {
		return errReplaced
	}
	v.enter(identity.Epoch)
	return nil
}

// about names the client's path in an error, in place of a relative or temporary one.
func about(name string, err error) error {
	if err == nil {
		return nil
	}
	if inner, ok := errors.AsType[*fs.PathError](err); ok {
		err = inner.Err
	}
	return fmt.Errorf("%q: %w", "/"+name, err)
}
