package files

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path"
	"slices"

	"skerry.internal/internal/linux/bindcopy"
)

// plan has a pull's changes for one replica. Making it changes nothing on the client.
type plan struct {
	*view
	there         tree
	changed, gone []string
	// changes has parents first, except for removals.
	changes []*change
	byName  map[string]*change
	// incomplete says that a running container moved or shortened a file before it was read.
	incomplete bool
}

func (p *plan) deletes() bool { return len(p.gone) > 0 }

// compare skips a bind whose top a container has removed through an outer one.
func (p *plan) compare(ctx context.Context) (err error) {
	if p.there, err = p.list(ctx); err != nil {
		return err
	}
	var tops []string
	for _, s := range p.client {
		if r := p.Records[s.top]; p.there[s.top].Type == r.Container.Type {
			tops = append(tops, s.top)
		} else if r.Doubted {
			return about(s.top, errDoubted)
		}
	}
	inScope := func(name string) bool { return withinAny(name, tops) }
	maps.DeleteFunc(p.there, func(name string, _ stamp) bool { return !inScope(name) })
	p.changed, p.gone = p.there.compare(p.recordsWhere(inScope), func(r record) stamp { return r.Container })
	return nil
}

func (p *plan) decide(ctx context.Context) error {
	var all []*change
	slices.Reverse(p.gone)
	for _, name := range slices.Concat(p.changed, p.gone) {
		if withinAny(name, p.store.hidden) {
			if p.there[name].Size > 0 {
				return about(name, errHidden)
			}
			continue
		}
		c, err := p.newChange(name)
		if err != nil {
			return about(name, err)
		}
		all = append(all, c)
	}
	if err := p.readDigests(ctx, all); err != nil {
		return err
	}
	for _, c := range all {
		if err := p.include(c); err != nil {
			return about(c.name, err)
		}
	}
	return nil
}

func (p *plan) newChange(name string) (c *change, err error) {
	c = &change{name: name, source: p.client.of(name), want: p.there[name], old: p.Records[name]}
	c.found, err = c.source.stamp(name)
	c.noteArrival()
	return c, err
}

func (p *plan) readDigests(ctx context.Context, all []*change) error {
	return p.fetch(ctx, all, (*change).needsDigest, func(c *change, content io.Reader) error {
		sum, err := digest(content, copyTo(io.Discard))
		if err == nil {
			c.digest = sum
		}
		return err
	})
}

// fetch reads the files of some changes. It counts them again, because they can have grown.
func (p *plan) fetch(ctx context.Context, all []*change, match func(*change) bool, use func(*change, io.Reader) error) error {
	wanted, sizes := map[string]*change{}, map[string]*budget{}
	for _, c := range all {
		if match(c) {
			wanted[c.name], sizes[c.source.top] = c, &budget{}
		}
	}
	return p.remote.Fetch(ctx, slices.Sorted(maps.Keys(wanted)), func(e bindcopy.Entry, content io.Reader) error {
		c := wanted[e.Name]
		if c == nil || e.Type != bindcopy.File {
			return nil
		}
		delete(wanted, e.Name)
		if err := sizes[c.source.top].add(e.Name, e.Stamp); err != nil {
			return about(c.source.top, err)
		}
		listed := c.want
		c.want = e.Stamp
		err := use(c, content)
		if errors.Is(err, bindcopy.ErrShrank) {
			c.want = listed
			return nil
		}
		return about(e.Name, err)
	})
}

func (p *plan) include(c *change) (err error) {
	if c.needsDigest() {
		p.incomplete = true
		return nil
	}
	if c.action, err = c.choose(); err != nil {
		return err
	}
	switch {
	case c.action == add:
		err = p.includeParent(path.Dir(c.name))
	case c.action == replace && c.found.Type == bindcopy.Directory:
		err = p.checkUnchanged(c)
	case c.action > add && c.found.Type == bindcopy.File && c.source.check(c.name, os.O_RDONLY, isLocked):
		err = errLocked
	}
	p.changes, p.byName[c.name] = append(p.changes, c), c
	return err
}

// includeParent restores a directory that the client has removed.
func (p *plan) includeParent(dir string) error {
	if c := p.byName[dir]; c != nil && c.action != keep {
		return nil
	}
	if p.client.of(dir).root == nil {
		return errMoving
	}
	c, err := p.newChange(dir)
	switch {
	case err != nil || c.found.Type == bindcopy.Directory:
		return err
	case c.found.Type != bindcopy.Missing:
		return errConflict
	}
	if err := p.includeParent(path.Dir(dir)); err != nil {
		return err
	}
	c.action = add
	p.changes, p.byName[dir] = append(p.changes, c), c
	return nil
}

// checkUnchanged is for a directory that a container has replaced with another type.
func (p *plan) checkUnchanged(c *change) error {
	return c.source.walk(c.name, c.found, func(name string, now stamp) (bool, error) {
		if r := p.Records[name]; !isTemporary(name) && (r.Spared || !c.source.has(name, now, r)) {
			return false, errConflict
		}
		return !isTemporary(name), nil
	})
}
