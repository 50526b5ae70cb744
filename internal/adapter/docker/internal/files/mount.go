package files

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"skerry.internal/internal/adapter/docker/internal/bindlinks"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Bind is a file or directory of the client, and its path in the container.
type Bind struct {
	Source, Target string
	ReadOnly       bool
	// WhyCopied is the runner's reason not to mount the source, if it was asked.
	WhyCopied string `json:",omitempty"`
}

// explain adds WhyCopied to an error that a mount would avoid.
func (b Bind) explain(err error) error {
	if b.WhyCopied == "" || !errors.Is(err, errTooLarge) {
		return err
	}
	return fmt.Errorf("it is not mounted, because %s. It cannot be copied either: %w", b.WhyCopied, err)
}

// mount is a bind that has a place in a volume.
type mount struct {
	Bind
	// Top is the name of what Source led to. Covered are the names that other mounts hide.
	Top     string
	Covered []string
	IsFile  bool
	// Replica is set by the first push.
	Volume, Replica string
}

// nameOf returns the name in a volume of one of the client's paths. It follows the links that exist.
func nameOf(clientPath string) string {
	clientPath, _ = filepath.Abs(clientPath) // only a relative one can fail
	resolved, err := filepath.EvalSymlinks(clientPath)
	if dir := filepath.Dir(clientPath); err != nil && dir != clientPath {
		return path.Join(nameOf(dir), filepath.Base(clientPath))
	}
	return strings.TrimPrefix(filepath.ToSlash(resolved), "/")
}

func within(name, dir string) bool {
	rest, ok := strings.CutPrefix(name, dir)
	return ok && (rest == "" || rest[0] == '/')
}

func withinAny(name string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return within(name, dir) })
}

func overlap(a, b string) bool { return within(a, b) || within(b, a) }

func (m mount) shares(other mount) bool {
	return m.Replica == other.Replica && overlap(m.Top, other.Top)
}

// shows reports whether the container sees a name, or needs it as a mount point.
func (m mount) shows(name string) bool {
	return within(name, m.Top) && !withinAny(path.Dir(name), m.Covered)
}

func (m *mount) cover(targets []string) {
	for _, target := range targets {
		if rest, ok := strings.CutPrefix(target, m.Target+"/"); ok {
			m.Covered = append(m.Covered, path.Join(m.Top, rest))
		}
	}
}

// Layout has a container's binds, and what surrounds them.
type Layout struct {
	Binds []Bind
	// Targets are those of all its mounts. Sources are those of all containers, including ones that start later.
	Targets, Sources []string
}

// Plan returns the mounts for a container's new instance. It replaces an earlier plan, but keeps the
// volumes of an unused one for the same binds, because a request with those may have reached a runner.
func (s *Store) Plan(container string, l Layout) (specs []*skerryv1.InstanceMount, _ error) {
	if len(l.Binds) == 0 {
		return nil, nil
	}
	u := user{ID: container}
	for _, b := range l.Binds {
		m, err := s.resolve(b)
		if err != nil {
			return nil, fmt.Errorf("bind mount %s at %s: %w", b.Source, b.Target, b.explain(err))
		}
		m.cover(l.Targets)
		u.Mounts = append(u.Mounts, m)
	}
	var sources []string
	for _, source := range slices.Compact(slices.Sorted(slices.Values(l.Sources))) {
		sources = append(sources, nameOf(source))
	}
	s.assignVolumes(u, sources)
	for _, m := range u.Mounts {
		specs = append(specs, &skerryv1.InstanceMount{Path: m.Target, ReadOnly: m.ReadOnly, NamedVolume: m.Volume, Subpath: m.Top, Copy: true})
	}
	return specs, s.saveUser(u)
}

func (s *Store) resolve(b Bind) (mount, error) {
	checked, err := bindlinks.Resolve(b.Source)
	if err != nil {
		return mount{}, err
	}
	m := mount{Bind: b, Top: nameOf(b.Source)}
	info, err := os.Stat(b.Source)
	switch {
	case err != nil:
		return m, err
	case "/"+m.Top != checked.Path && runtime.GOOS != "windows":
		return m, errors.New("it was changed during the start; try again")
	case !info.IsDir() && !info.Mode().IsRegular() || m.Top == "":
		return m, errors.New("a socket, pipe, device or the root cannot be copied; name an ordinary file or directory")
	case withinAny(m.Top, s.hidden):
		return m, errors.New("it has Skerry's credentials or state; bind another path")
	}
	m.IsFile = !info.IsDir()
	return m, nil
}

// Writable returns the client's paths to which a container's changes are still to be copied.
func (s *Store) Writable(container string) (paths []string) {
	for _, m := range s.user(container).writable() {
		paths = append(paths, "/"+m.Top)
	}
	return paths
}

// assignVolumes adds a user. Its unrelated binds share two new volumes, because each volume costs
// calls, and a writable one counts against the instance's disk limit.
func (s *Store) assignVolumes(u user, sources []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	earlier := s.users[u.ID]
	s.users[u.ID] = u
	if earlier.Instance == "" && slices.EqualFunc(earlier.Mounts, u.Mounts, func(a, b mount) bool { return a.Bind == b.Bind && a.Top == b.Top }) {
		for i, m := range earlier.Mounts {
			u.Mounts[i].Volume = m.Volume
		}
		return
	}
	fresh := map[bool]string{false: protocol.NewID()[:32], true: protocol.NewID()[:32]}
	for i, m := range u.Mounts {
		widest := m.Top
		for _, source := range sources {
			if within(widest, source) {
				widest = source
			}
		}
		direct := s.volumesAround(m.Top)
		if len(direct) > 1 {
			s.cfg.Warn("bind mount " + m.Source + ": its parts already have separate copies, so some containers do not see each other's writes; create them all before starting one")
		}
		u.Mounts[i].Volume = slices.Concat(direct, s.volumesAround(widest), []string{fresh[m.ReadOnly]})[0]
	}
}

// volumesAround leaves out those where the name has changes that could not be saved. It needs mu.
func (s *Store) volumesAround(name string) (volumes []string) {
	unusable := map[string]bool{"": true}
	for _, u := range s.users {
		for _, m := range u.Mounts {
			if overlap(m.Top, name) && !u.InLayer {
				volumes = append(volumes, m.Volume)
				unusable[m.Volume] = unusable[m.Volume] || u.Failed && !m.ReadOnly
			}
		}
	}
	slices.Sort(volumes)
	return slices.DeleteFunc(slices.Compact(volumes), func(volume string) bool { return unusable[volume] })
}
