package extras

import (
	"context"
	"errors"

	"skerry.internal/cas"
)

// CarryOver returns the part of the set that still holds for another tree. before is the tree of the set's commit.
//
// A file keeps its extras if its content and mode are the same. A directory keeps them if its mode is,
// whatever was written in it. A special file stays if its directory does, and nothing has taken its name.
// Lacks names the first entry that has changed and so loses its extras.
func (s *Set) CarryOver(ctx context.Context, store *cas.Store, before, after cas.Digest) (*Set, error) {
	was, wasErr := store.Lookup(ctx, before, "")
	now, nowErr := store.Lookup(ctx, after, "")
	if err := errors.Join(wasErr, nowErr); err != nil {
		return nil, err
	}
	c := carrier{store: store, set: &Set{Version: version}}
	root, err := c.carry(ctx, s.Root, &was, &now, nil)
	c.set.Root = root
	return c.set, err
}

type carrier struct {
	store *cas.Store
	set   *Set
}

// carry returns what remains of e. was and now are its entries in the two trees, or nil.
func (c *carrier) carry(ctx context.Context, e entry, was, now *cas.Entry, path []string) (entry, error) {
	if e.Special != nil && now == nil {
		return e, nil
	}
	if was == nil || now == nil || was.Type != now.Type { // deleted or replaced
		return entry{}, nil
	}
	children := e.Children
	e.Children = nil
	otherContent := now.Type != cas.TypeDir && was.Digest != now.Digest
	if otherContent || was.Mode != now.Mode {
		if !e.empty() && c.set.Lacks == "" {
			c.set.Lacks = describe(path, errors.New("its ACL, set-id and sticky bits or large attributes, because it has changed"))
		}
		e = entry{Name: e.Name}
	}
	if now.Type != cas.TypeDir || len(children) == 0 {
		return e, nil
	}
	if was.Digest == now.Digest {
		e.Children = children
		return e, nil
	}
	var err error
	e.Children, err = c.carryChildren(ctx, children, was.Digest, now.Digest, path)
	return e, err
}

func (c *carrier) carryChildren(ctx context.Context, children []entry, before, after cas.Digest, path []string) (kept []entry, _ error) {
	was, wasErr := c.entriesOf(ctx, before)
	now, nowErr := c.entriesOf(ctx, after)
	if err := errors.Join(wasErr, nowErr); err != nil {
		return nil, err
	}
	for _, child := range children {
		name := string(child.Name)
		rest, err := c.carry(ctx, child, was[name], now[name], append(path, name))
		if err != nil {
			return nil, err
		}
		if !rest.empty() {
			kept = append(kept, rest)
		}
	}
	return kept, nil
}

func (c *carrier) entriesOf(ctx context.Context, digest cas.Digest) (map[string]*cas.Entry, error) {
	dir, err := c.store.ReadDir(ctx, digest)
	if err != nil {
		return nil, err
	}
	byName := make(map[string]*cas.Entry, len(dir.Entries))
	for i := range dir.Entries {
		byName[dir.Entries[i].Name] = &dir.Entries[i]
	}
	return byName, nil
}
