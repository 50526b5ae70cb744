package volumes

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// InImage is the number of inodes of a volume whose files are in an image. Quotas count it as that image.
const InImage = -1

// Archives converts between volumes and an agent's images.
type Archives interface {
	Export(ctx context.Context, agent, dir string) (*skerryv1.StoredImage, error)
	// Import makes a new directory durably, and hides the image. Without an image, it records a loss.
	Import(ctx context.Context, agent, dir, image string, size int64) error
}

// Export returns a named volume's files and size. live reports whether an instance has a sandbox.
func (s *Store) Export(ctx context.Context, agent, name string, live func(instance string) bool) (*skerryv1.StoredImage, uint64, error) {
	found := s.List(agent, name)
	if name == "" || len(found) == 0 {
		return nil, 0, instancerecord.NoNamedVolume(name)
	}
	if slices.ContainsFunc(found[0].Instances, live) {
		return nil, 0, problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "stop its instances", "named volume %q is in use", name).Retry()
	}
	files, err := s.dirs.Export(ctx, agent, filepath.Join(s.agentDir(agent), name))
	return files, found[0].SizeBytes, err
}

// Import makes a named volume from a stored image, unless the volume exists. A crash leaves all of it or nothing.
func (s *Store) Import(ctx context.Context, agent, name, image string, size int64) error {
	k := key{agent: agent, name: name}
	if !isFileName(agent) || !isFileName(name) || !k.isNamed() || strings.HasPrefix(name, deletedPrefix) {
		return problem.Invalid("name", "call through a coordinator", "is not that of a named volume")
	}
	if err := os.MkdirAll(s.agentDir(agent), 0o700); err != nil {
		return err
	}
	staged := filepath.Join(s.agentDir(agent), deletedPrefix+rand.Text())
	defer s.removeRetired([]string{staged})
	if err := s.dirs.Import(ctx, agent, staged, image, size); err != nil {
		return err
	}
	v, err := s.adopt(k, staged)
	if err != nil {
		return err
	}
	s.measure(ctx, v)
	return errors.Join(atomicfile.SyncDir(s.agentDir(agent)), atomicfile.SyncDir(s.dir))
}

func isFileName(name string) bool {
	return name != "." && filepath.IsLocal(name) && filepath.Base(name) == name
}

func (s *Store) adopt(k key, staged string) (*volume, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.byKey[k]; v != nil {
		return v, nil
	}
	if err := os.Rename(staged, filepath.Join(s.agentDir(k.agent), k.name)); err != nil {
		return nil, err
	}
	v := s.volume(k, s.agentDir(k.agent))
	v.stored = true
	return v, nil
}
