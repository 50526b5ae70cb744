package binds

import (
	"context"
	"errors"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/internal/linux/userns"
	"skerry.internal/proto/problem"
	"skerry.internal/sandbox/supervisor"
)

const useSharedDirectory = "use a directory on a file system that the runner shares"

// walks counts the walks through sources. Each holds a thread, and two descriptors for each level.
var walks = decodelimit.NewBudget(2, math.MaxInt)

// source is one mount while it is checked.
type source struct {
	r        *Resolver
	settings Settings
	user     user
	mount    *supervisor.Scratch
}

func (s source) field() string { return s.mount.Label + ".hostPath" }

// resolve completes the mount.
func (s source) resolve(ctx context.Context, grant hostbind.Grant) error {
	granted, ok := grant.Sources[s.mount.Dir]
	if !ok || !granted.Writable && !s.mount.ReadOnly {
		return problem.Invalid(s.field(), "use the Docker listener, or mount a volume", "the grant does not allow this mount")
	}
	var f *os.File
	err := s.user.do(func() (err error) {
		f, err = hostbind.Open(s.mount.Dir)
		return err
	})
	if isAbsent(err) {
		return unsupported(s.field(), useSharedDirectory, "the runner does not have the source")
	} else if err != nil {
		return unavailable(s.field(), err)
	}
	defer f.Close()
	if err := s.identify(f, granted.Identity); err != nil {
		return err
	}
	if isRoot() { // first, because NFS may deny root the rest
		switch err := s.r.mapper.try(ctx, f); {
		case errors.Is(err, errors.ErrUnsupported), errors.Is(err, syscall.EINVAL), errors.Is(err, os.ErrPermission):
			return s.resolveUnmapped(ctx, f, err)
		case err != nil:
			return unavailable(s.field(), err)
		}
	}
	if err := s.checkPlace(f); err != nil {
		return err
	}
	return s.checkRights(f)
}

// resolveUnmapped completes a mount for which the ID mapping has failed with cause.
func (s source) resolveUnmapped(ctx context.Context, f *os.File, cause error) error {
	s.mount.Host.Unmapped = true
	if err := s.checkUnmapped(f); err != nil {
		return s.refuseUnmapped(err, cause)
	}
	if err := s.checkPlace(f); err != nil {
		return err
	}
	if err := s.checkRights(f); err != nil {
		return err
	}
	turn, err := walks.Reserve(ctx, decodelimit.Caller(ctx), 1)
	if err != nil {
		return err
	}
	defer turn.Release()
	if err := s.user.do(func() error { return checkOpenToAll(ctx, f, ".", 0) }); err != nil {
		return s.refuseUnmapped(err, cause)
	}
	return nil
}

func (s source) identify(f *os.File, granted hostbind.Identity) error {
	own, resolved, err := hostbind.Identify(f)
	if err != nil {
		return unavailable(s.field(), err)
	}
	if !s.r.matches.same(own, granted) {
		return unsupported(s.field(), useSharedDirectory, "the runner has another file or directory at the source's path")
	}
	s.mount.Dir, s.mount.Host = resolved, &supervisor.HostFile{Device: own.Device, Inode: own.Inode}
	return nil
}

func (s source) checkPlace(f *os.File) error {
	const remedy = "bind another directory"
	info, err := f.Stat()
	if err != nil {
		return unavailable(s.field(), err)
	}
	name := s.mount.Dir
	if name == "/" || within(name, "/proc") || within(name, "/sys") || within(name, "/dev") && !within(name, "/dev/shm") || !info.IsDir() && !info.Mode().IsRegular() {
		return problem.Invalid(s.field(), remedy, "the source is not an ordinary file or directory")
	}
	// A link in /proc can lead to a file that only the daemon can reach.
	if err := s.user.do(func() error { return syscall.Stat(name, &syscall.Stat_t{}) }); isAbsent(err) {
		return unsupported(s.field(), useSharedDirectory, "the runner does not have the source")
	} else if err != nil {
		return unavailable(s.field(), err)
	}
	s.mount.Host.Hidden, err = s.settings.Private.Below(name, info)
	if _, closed := errors.AsType[*hostbind.ClosedError](err); closed {
		return problem.Invalid(s.field(), "open that directory with chmod u+rwx", "the source cannot be mounted, because %v", err)
	}
	if errors.Is(err, hostbind.ErrPrivate) {
		return problem.Invalid(s.field(), remedy, "the source cannot be mounted, because %v", err)
	} else if err != nil {
		return unavailable(s.field(), err)
	}
	if !slices.ContainsFunc(s.settings.Trees, func(tree string) bool { return within(name, tree) }) {
		return unsupported(s.field(), "ask the runner's operator to add its directory", "the source is not in the runner's binds.trees")
	}
	return nil
}

func within(name, dir string) bool {
	return strings.HasPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
}

// mapper tries ID-mapped mounts.
type mapper struct {
	mu        sync.Mutex
	namespace *os.File
}

func (m *mapper) try(ctx context.Context, f *os.File) (err error) {
	m.mu.Lock()
	if m.namespace == nil {
		m.namespace, err = userns.IDs{UIDs: userns.Everything(), GIDs: userns.Everything()}.Limited(ctx, nil)
	}
	namespace := m.namespace
	m.mu.Unlock()
	if err != nil {
		return err
	}
	mount, err := userns.MappedMount(f, namespace)
	if err != nil {
		return err
	}
	return mount.Close()
}

const maxMatches = 1024

// matches remembers which file systems of two hosts are one, because a directory in use soon has another ctime than its grant.
type matches struct {
	mu    sync.Mutex
	known [][2]hostbind.FileSystem
}

func (m *matches) same(own, granted hostbind.Identity) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	pair := [2]hostbind.FileSystem{own.FileSystem, granted.FileSystem}
	if slices.Contains(m.known, pair) {
		return own.Inode == granted.Inode
	}
	if !own.Same(granted) {
		return false
	}
	m.known = append(m.known[len(m.known)/maxMatches:], pair)
	return true
}
