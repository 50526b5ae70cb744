package volumes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/linux/bindcopy"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/instance/groupspec"
)

// identityFile has a copy's ID. Its time is part of the epoch, because that can change on a full disk.
func (v *volume) identityFile() string { return filepath.Join(v.dir, "identity") }

// WritesCopies reports whether the instance can change a copy of its client's files.
func (m *Mounts) WritesCopies() bool {
	for v, writes := range m.writes {
		if writes && v.isCopy() {
			return true
		}
	}
	return false
}

func (m *Mounts) openCopy(ctx context.Context, name string) (*volume, error) {
	for v := range m.writes {
		if v.name == groupspec.CopyPrefix+name {
			return v, m.store.create(ctx, v)
		}
	}
	return nil, problem.Invalid("copy", "use the namedVolume of a mount that has copy set", "the instance mounts no copy %.64q", name)
}

// IdentifyCopy describes a copy.
func (m *Mounts) IdentifyCopy(ctx context.Context, name string) (none bindcopy.Identity, _ error) {
	v, err := m.openCopy(ctx, name)
	if err != nil {
		return none, err
	}
	v.identifying.Lock()
	defer v.identifying.Unlock()
	id, err := os.ReadFile(v.identityFile())
	if errors.Is(err, os.ErrNotExist) {
		id = []byte(rand.Text())
		err = atomicfile.Write(v.identityFile(), id, 0o600)
	}
	if err != nil {
		return none, err
	}
	info, err := os.Stat(v.identityFile())
	if err != nil {
		return none, err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return bindcopy.Identity{ID: string(id), Epoch: fmt.Sprintf("%.13s-%d", boot, info.ModTime().UnixNano())}, err
}

// AccessCopy runs an operation on a copy.
func (m *Mounts) AccessCopy(ctx context.Context, name string, op layer.CopyOp, in io.Reader, out io.Writer) error {
	v, err := m.openCopy(ctx, name)
	if err != nil {
		return err
	}
	err = m.store.dirs.Access(ctx, v.dir, op, in, out)
	if op == layer.ApplyCopy { // no process of an instance has written this
		m.store.measure(m.store.life, v)
	}
	return err
}

// NewEpoch shows the copies' clients that writes may have been lost.
func (m *Mounts) NewEpoch() {
	for v := range m.writes {
		if v.isCopy() {
			_ = os.Chtimes(v.identityFile(), time.Time{}, time.Now()) // without the file, the copy gets a new ID
		}
	}
}

// retireCopies takes the copies that no instance mounts.
func (s *Store) retireCopies() (dirs []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, v := range s.byKey {
		if !k.isCopy() || len(v.users) > 0 {
			continue
		}
		if dir, err := s.retire(k); err == nil { // or else the next call tries again
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
