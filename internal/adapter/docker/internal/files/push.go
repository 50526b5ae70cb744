package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"

	"skerry.internal/internal/linux/bindcopy"
)

var errContested = errors.New("a container may have changed the same files")

type pushMode struct {
	// starting looks at the replica even if the client has no changes. pulled skips the names that both sides changed.
	starting, pulled bool
}

// pusher copies the client's changes to one replica.
type pusher struct {
	*view
	pushMode
	// written are the tops that writers mount, and pinned are the files that are mounted by themselves.
	written, pinned []string
	// here is the client's side, and there is the container's.
	here, there tree
}

func newPusher(v *view, mode pushMode) *pusher {
	p := &pusher{view: v, pushMode: mode, here: tree{}}
	for _, u := range v.store.allUsers() {
		for _, m := range u.Mounts {
			if m.Replica == v.ID && u.Active && !m.ReadOnly {
				p.written = append(p.written, m.Top)
			}
			if m.Replica == v.ID && u.Active && m.IsFile {
				p.pinned = append(p.pinned, m.Top)
			}
		}
	}
	return p
}

func (p *pusher) run(ctx context.Context) (err error) {
	if err := p.scan(); err != nil {
		return err
	}
	if !p.starting && len(p.clientChanges()) == 0 {
		return nil
	}
	if p.there, err = p.list(ctx); err != nil {
		return err
	}
	p.discardStrays()
	if err := p.checkDoubts(); err != nil {
		return err
	}
	names := p.clientChanges()
	safe := p.uncontested(names)
	if len(safe) < len(names) && !p.pulled {
		return errContested
	}
	if name := p.firstConflict(names, safe); name != "" {
		return about(name, errConflict)
	}
	if len(safe) == 0 {
		return nil
	}
	return p.send(ctx, safe)
}

// firstConflict returns a file of which a new container would not get the client's version, or "".
func (p *pusher) firstConflict(names, safe []string) string {
	for _, name := range names {
		if len(safe) > 0 && safe[0] == name {
			safe = safe[1:]
		} else if p.starting && p.here[name].Type == bindcopy.File && p.there[name].Type == bindcopy.File {
			return name
		}
	}
	return ""
}

func (p *pusher) scan() error {
	if err := p.openClient(); err != nil {
		return err
	}
	layer, adopted := p.remote.(inLayer)
	for _, m := range p.mounts {
		source, size := p.client.of(m.Top), budget{}
		top, err := source.stamp(m.Top)
		if err != nil {
			return about(m.Top, err)
		}
		err = source.walk(m.Top, top, func(name string, now stamp) (bool, error) {
			if isTemporary(name) || withinAny(name, p.store.hidden) || adopted && layer.omits(name, now) {
				return false, nil
			}
			if now.Type == bindcopy.Other {
				p.store.cfg.Warn(notCopied)
				return false, nil
			}
			p.here[name] = now
			return !slices.Contains(m.Covered, name), size.add(name, now)
		})
		if err != nil {
			return fmt.Errorf("bind mount %s at %s: %w", m.Source, m.Target, m.explain(err))
		}
	}
	return nil
}

func (p *pusher) shown(name string) bool {
	return slices.ContainsFunc(p.mounts, func(m mount) bool { return m.shows(name) })
}

// clientChanges returns the names in the order in which they can be applied.
func (p *pusher) clientChanges() []string {
	changed, gone := p.here.compare(p.recordsWhere(p.shown), func(r record) stamp { return r.Client })
	slices.Reverse(gone)
	return append(gone, slices.DeleteFunc(changed, func(name string) bool {
		r, now := p.Records[name], p.here[name]
		if !now.Portable().Equal(r.Client.Portable()) || !p.client.of(name).has(name, now, r) {
			return false
		}
		r.Client = now
		p.set(name, r)
		return true
	})...)
}

// discardStrays makes the client's version win where no writer can have changed the replica.
func (p *pusher) discardStrays() {
	tops := topsOf(p.mounts)
	for name := range p.Records {
		if p.there[name].Type == bindcopy.Missing && withinAny(name, tops) && !withinAny(name, p.written) {
			p.set(name, record{})
		}
	}
	for name, now := range p.there {
		if r := p.Records[name]; (r.Doubted || r.Writing || !now.Equal(r.Container)) && now.Type != unnamed && !withinAny(name, p.written) {
			p.set(name, record{Container: now})
		}
	}
	for _, m := range p.mounts { // a mount needs its source
		if p.starting && p.there[m.Top].Type == bindcopy.Missing {
			p.set(m.Top, record{})
		}
	}
}

// checkDoubts keeps a container from reading damaged files.
func (p *pusher) checkDoubts() error {
	for name, r := range p.Records {
		switch {
		case !r.Doubted || !p.shown(name):
		case p.pulled:
			return fmt.Errorf("%w; save what you need with docker cp, and remove the containers that had it with docker rm -f", about(name, errDoubted))
		default:
			return errContested
		}
	}
	return nil
}

// uncontested leaves out the changes that would destroy one of a container.
func (p *pusher) uncontested(names []string) (safe []string) {
	busy := map[string]bool{} // what a container has changed, and the directories above that
	for name, now := range p.there {
		was := p.Records[name].Container
		if now.Equal(was) && (!was.Recent || p.pulled || !withinAny(name, p.written)) {
			continue
		}
		for ; name != "." && !busy[name]; name = path.Dir(name) {
			busy[name] = true
		}
	}
	for _, name := range names {
		blocked := busy[name] && (p.here[name].Type != bindcopy.Directory || p.there[name].Type != bindcopy.Directory)
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			blocked = blocked || busy[dir] && p.there[dir].Type != bindcopy.Directory && p.there[dir].Type != bindcopy.Missing
		}
		if !blocked {
			safe = append(safe, name)
		}
	}
	return safe
}

// send records its intent first, so that no pull takes a part of it for a container's work.
func (p *pusher) send(ctx context.Context, names []string) error {
	for _, name := range names {
		r := p.Records[name]
		r.Next = &record{Client: p.here[name], Container: p.here[name].Portable()}
		p.set(name, r)
	}
	if len(p.written) > 0 {
		if err := (views{p.view}).save(); err != nil {
			return err
		}
	}
	err := p.remote.Apply(ctx, func(add bindcopy.Visitor) error {
		for _, name := range names {
			if err := p.sendEntry(name, add); err != nil {
				return about(name, err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, name := range names {
		r := *p.Records[name].Next
		r.Next = p.Records[name].Next // the listing completes the container's stamp
		p.set(name, r)
	}
	_, err = p.list(ctx)
	return err
}

func (p *pusher) sendEntry(name string, add bindcopy.Visitor) error {
	source, r := p.client.of(name), p.Records[name]
	e := bindcopy.Entry{Name: name, Stamp: r.Next.Container, Was: p.there[name]}
	if r.Client.Type == bindcopy.Missing && !withinAny(name, p.written) && (name == source.top || e.Type == bindcopy.Directory && e.Was.Type == e.Type) {
		e.Owner = new(clientOwner())
	}
	if e.Type == bindcopy.Missing && e.Was.Type == bindcopy.Missing {
		return nil
	}
	if e.Type != bindcopy.File {
		return add(e, nil)
	}
	e.InPlace = slices.Contains(p.pinned, name) || r.Client.Inode != 0 && r.Client.Inode == p.here[name].Inode
	f, err := source.open(name, os.O_RDONLY)
	if errors.Is(err, os.ErrNotExist) {
		return errMoving
	}
	if err != nil {
		return err
	}
	defer f.Close()
	r.Next.Digest, err = digest(f, func(content io.Reader) error { return add(e, content) })
	return err
}
