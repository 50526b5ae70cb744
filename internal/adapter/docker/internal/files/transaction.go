package files

import (
	"context"
	"os"
	"path"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/linux/bindcopy"
)

// clientMu is held from the check of the client's files to their change, because several replicas can have them.
var clientMu sync.Mutex

// transaction carries out the plans of one pull.
type transaction struct {
	views views
	plans []*plan
	// postpone leaves the deletions to a later pull.
	postpone bool
}

func (t *transaction) run(ctx context.Context) error {
	changes := 0
	for _, p := range t.plans {
		if err := p.stage(ctx); err != nil {
			return err
		}
		changes += len(p.changes)
		t.postpone = t.postpone || p.incomplete || slices.ContainsFunc(p.removed, func(m mount) bool { return p.client.of(m.Top).root == nil })
	}
	if changes == 0 {
		return nil
	}
	clientMu.Lock()
	defer clientMu.Unlock()
	return t.commit()
}

// commit first takes all the space that it needs. Each step is durable before the next destroys anything.
func (t *transaction) commit() error {
	if err := t.each((*plan).verify, add, replace, overwrite, rescue); err != nil {
		return err
	}
	if err := t.grow(); err != nil {
		_ = t.each((*plan).shrink, overwrite) // a file that stays longer also stays marked
		_ = t.views.save()
		return err
	}
	if err := t.each((*plan).overwrite, overwrite); err != nil {
		return err
	}
	if err := t.each((*plan).install, replace, rescue); err != nil {
		return err
	}
	if err := t.syncDirectories(replace, rescue); err != nil {
		return err
	}
	if err := t.each((*plan).removeDisplaced, replace); err != nil {
		return err
	}
	if err := t.each((*plan).adjust, keep, adjust); err != nil || t.postpone {
		return err
	}
	return t.each((*plan).remove, remove)
}

func (t *transaction) grow() error {
	if err := t.each((*plan).mark, overwrite); err != nil {
		return err
	}
	if err := t.each((*plan).announce, add, replace); err != nil {
		return err
	}
	for _, v := range t.views { // a state that cannot be saved fails now
		v.unsaved = true
	}
	if err := t.views.save(); err != nil {
		return err
	}
	if err := t.each((*plan).extend, overwrite); err != nil {
		return err
	}
	if err := t.each((*plan).install, add); err != nil {
		return err
	}
	return t.syncDirectories(add, adjust)
}

// each skips the files that could not be read. What is inside a new directory counts as that does.
func (t *transaction) each(step func(*plan, *change) error, actions ...action) error {
	for _, p := range t.plans {
		for _, c := range p.changes {
			outer := c
			for outer.nested {
				outer = p.byName[path.Dir(outer.name)]
			}
			if !slices.Contains(actions, outer.action) || c.writes() && !c.filled {
				continue
			}
			if err := step(p, c); err != nil {
				return about(c.name, err)
			}
		}
	}
	return nil
}

func (t *transaction) syncDirectories(actions ...action) error {
	var syncs errgroup.Group
	syncs.SetLimit(parallelSyncs)
	seen := map[string]bool{}
	err := t.each(func(_ *plan, c *change) error {
		dir := path.Dir(c.name)
		if seen[dir] || c.name == c.source.dir {
			return nil
		}
		seen[dir] = true
		f, err := c.source.open(dir, os.O_RDONLY)
		if err == nil {
			syncs.Go(func() error { return about(dir, syncAndClose(f)) })
		}
		return err
	}, actions...)
	if failed := syncs.Wait(); err == nil {
		err = failed
	}
	return err
}

// cleanUp keeps the new version of a file that is partly overwritten.
func (t *transaction) cleanUp() {
	for _, p := range t.plans {
		for _, c := range p.changes {
			if !p.Records[c.name].Writing {
				c.discard()
			}
		}
	}
}

// verify ignores the time of the status, which also changes with a file's other hard links.
func (*plan) verify(c *change) error {
	if c.nested {
		return nil
	}
	now, err := c.source.stamp(c.name)
	now.Changed = c.found.Changed
	if err == nil && (now.Type != c.found.Type || now.Type != bindcopy.Directory && !now.Equal(c.found)) {
		return errMoving
	}
	return err
}
