package files

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/atomicfile"
)

// Bind is a file or directory of the client, and its path in the container. One without a Source
// stands for another kind of mount, such as a volume, which the copies leave alone.
type Bind struct {
	Source, Target string
	ReadOnly       bool
}

// Binds are those of one container. Calls must not overlap.
type Binds struct {
	stateFile string
	// all has outer binds first.
	all []*bind
}

type bind struct {
	Bind `json:"-"`
	// Instance has a whole copy. Resolved is what Source led to when that was made.
	Instance, Resolved string
	IsFile             bool
	// Records are by relative name. The top is ".".
	Records map[string]record

	// nested has the relative names of the mounts below the target.
	nested  []string
	unsaved bool
	warn    func(...string)
}

// OpenBinds continues from stateFile, if that exists. warn may be called concurrently.
func OpenBinds(stateFile string, binds []Bind, warn func(...string)) (*Binds, error) {
	s := &Binds{stateFile: stateFile}
	for _, given := range binds {
		if given.Source == "" {
			continue
		}
		b := &bind{Bind: given, warn: warn}
		b.Target = path.Join("/", b.Target)
		if err := b.placeAmong(binds); err != nil {
			return nil, err
		}
		s.all = append(s.all, b)
	}
	slices.SortFunc(s.all, func(a, b *bind) int { return cmp.Compare(a.Target, b.Target) })
	state, err := os.ReadFile(stateFile)
	if err == nil {
		err = json.Unmarshal(state, new(slices.Clone(s.all)))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the state of the bind mounts: %w", err)
	}
	return s, nil
}

func within(name, dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }

// placeAmong refuses a target where the copy would replace a volume's data, or be lost in a restart.
func (b *bind) placeAmong(mounts []Bind) error {
	if top, _, _ := strings.Cut(b.Target[1:], "/"); slices.Contains([]string{"", "dev", "proc", "sys", ".skerry"}, top) {
		return protocol.Unsupported("a bind mount at "+b.Target, "choose a directory outside /dev, /proc and /sys; --shm-size enlarges /dev/shm")
	}
	for _, m := range mounts {
		target := path.Join("/", m.Target)
		if m.Source == "" && within(b.Target, target) {
			return protocol.Unsupported("a bind mount at "+b.Target+", inside the mount at "+target, "choose a target outside it, or use docker cp")
		}
		if name, ok := strings.CutPrefix(target, b.Target+"/"); ok {
			b.nested = append(b.nested, name)
		}
	}
	return nil
}

// hidden reports whether a name belongs to another mount, or to a copy in flight.
func (b *bind) hidden(name string) bool {
	return strings.HasPrefix(path.Base(name), temporaryPrefix) || slices.ContainsFunc(b.nested, func(mount string) bool { return within(name, mount) })
}

func (b *bind) holdsMount(dir string) bool {
	return slices.ContainsFunc(b.nested, func(mount string) bool { return within(mount, dir) })
}

func (b *bind) warnf(format string, args ...any) {
	b.warn("bind mount " + b.Source + ": " + fmt.Sprintf(format, args...))
}

// set forgets a name if r is zero.
func (b *bind) set(name string, r record) {
	b.Records[name], b.unsaved = r, true
	if r == (record{}) {
		delete(b.Records, name)
	}
}

// Push copies the client's changes to the container, where f.User owns them. The first push to an
// instance replaces what its image has at the targets.
func (s *Binds) Push(ctx context.Context, f instanceio.Files) error {
	var err error
	for i := 0; err == nil && i < len(s.all); i++ {
		err = s.all[i].run(ctx, f, transfer.push)
	}
	return errors.Join(err, s.save())
}

// Pull copies the container's changes to the client.
func (s *Binds) Pull(ctx context.Context, f instanceio.Files) error {
	var pulls sync.WaitGroup
	errs := make([]error, len(s.all))
	for i, b := range s.all {
		if !b.ReadOnly && b.Instance == f.Instance {
			pulls.Go(func() { errs[i] = b.run(ctx, f, transfer.pull) })
		}
	}
	pulls.Wait()
	return errors.Join(append(errs, s.save())...)
}

func (s *Binds) save() error {
	if !slices.ContainsFunc(s.all, func(b *bind) bool { return b.unsaved }) {
		return nil
	}
	state, err := json.Marshal(s.all)
	if err == nil {
		err = atomicfile.Write(s.stateFile, state, 0o600)
	}
	for _, b := range s.all {
		b.unsaved = err != nil
	}
	return err
}

// transfer is a bind with both of its sides open.
type transfer struct {
	*bind
	client    source
	container instanceio.Files
}

func (b *bind) run(ctx context.Context, f instanceio.Files, step func(transfer, context.Context) error) error {
	f.User, f.AsRoot = cmp.Or(f.User, rootUser), true
	client, err := b.openSource()
	if errors.Is(err, fs.ErrNotExist) && b.Resolved != "" {
		b.warnf("it was removed or replaced, so nothing is copied")
		return nil
	}
	if err == nil {
		defer func() { _ = client.root.Close() }()
		err = step(transfer{b, client, f}, ctx)
	}
	if err != nil {
		return fmt.Errorf("bind mount %s at %s: %w", b.Source, b.Target, err)
	}
	return nil
}
