package images

import (
	"context"
	"strings"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/exec/routing"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// previewLife is how long a manifest that placement has fetched waits for its pull.
	previewLife = 30 * time.Second
	// maxPreviewBytes limits those manifests, whose references agents choose.
	maxPreviewBytes = 64 << 20
	// manifestPatience is how long a pull waits for a manifest that another runner fetches.
	manifestPatience = 20 * time.Second
)

// manifestKey has the wanted architectures with spaces between them.
type manifestKey struct{ wanted, name string }

// manifest is one request to a registry, which placement and concurrent pulls share.
type manifest struct {
	key   manifestKey
	users int

	// fetch sets runner.
	fetch  sync.Once
	runner string
	// The following fields are set when done is closed.
	done     chan struct{}
	response *skerryv1.ResolveImageResponse
	layers   []layer
	err      error
}

// manifests has those of the pulls in flight.
type manifests struct {
	mu           sync.Mutex
	byKey        map[manifestKey]*manifest
	previewBytes int
}

// use returns the manifest of a name, which may not be fetched yet. With fresh, it is a new one.
func (s *manifests) use(wanted []string, name string, fresh bool) (_ *manifest, release func()) {
	key := manifestKey{strings.Join(wanted, " "), name}
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.byKey[key]
	if m == nil || fresh {
		m = &manifest{key: key, done: make(chan struct{})}
		s.byKey[key] = m
	}
	m.users++
	return m, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		m.users--
		if m.users == 0 && s.byKey[key] == m {
			delete(s.byKey, key)
		}
	}
}

// forget makes later pulls ask the registry again.
func (s *manifests) forget(m *manifest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey[m.key] == m {
		delete(s.byKey, m.key)
	}
}

// resolve has a runner fetch m, unless another call has begun to. The request continues if ctx ends.
// It reports whether m is done.
func (s *manifests) resolve(ctx context.Context, m *manifest, by routing.Target) bool {
	m.fetch.Do(func() {
		m.runner = by.Link.Name
		go s.request(context.WithoutCancel(ctx), m, by)
	})
	select {
	case <-m.done:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *manifests) request(ctx context.Context, m *manifest, by routing.Target) {
	defer close(m.done)
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	req := &skerryv1.ResolveImageRequest{Reference: m.key.name, Architectures: strings.Fields(m.key.wanted)}
	res, err := routing.Forward(ctx, by, req, by.Link.ImageSupply.ResolveImage, routing.Reads)
	if err != nil {
		m.err = err
		s.forget(m)
		return
	}
	m.response = res.Msg
	for _, l := range res.Msg.GetLayers() {
		m.layers = append(m.layers, layerOf(l))
	}
}

// await returns the manifest for a runner's pull. The runner asks the registry itself if another has failed or is slow.
func (s *manifests) await(ctx context.Context, m *manifest, to routing.Target) (*manifest, error) {
	patient, cancel := context.WithTimeout(ctx, manifestPatience)
	defer cancel()
	if s.resolve(patient, m, to) && m.err == nil {
		return m, nil
	}
	if m.runner != to.Link.Name {
		m = &manifest{key: m.key, done: make(chan struct{})}
	}
	if !s.resolve(ctx, m, to) {
		return nil, ctx.Err()
	}
	return m, m.err
}

// preview returns an image's manifest, and keeps it for the pull that follows.
func (s *manifests) preview(ctx context.Context, by routing.Target, wanted []string, name string) (*manifest, error) {
	m, release := s.use(wanted, name, false)
	done := s.resolve(ctx, m, by)
	go func() {
		<-m.done
		s.keep(len(m.response.GetManifest())+len(m.response.GetConfig()), release)
	}()
	if !done {
		return nil, ctx.Err()
	}
	return m, m.err
}

// keep calls release after previewLife, or immediately if too much is kept.
func (s *manifests) keep(bytes int, release func()) {
	count := func(change int) (total int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.previewBytes += change
		return s.previewBytes
	}
	life := previewLife
	if count(bytes) > maxPreviewBytes {
		life = 0
	}
	time.AfterFunc(life, func() {
		count(-bytes)
		release()
	})
}
