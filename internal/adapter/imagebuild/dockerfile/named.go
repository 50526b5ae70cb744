package dockerfile

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"skerry.internal/internal/adapter/imagebuild"
)

// ImageScheme starts the source of a named context that is an image.
const ImageScheme = "docker-image://"

// NamedContexts replace the stages and images that have their names.
type NamedContexts map[string]namedContext

// namedContext has one of its fields.
type namedContext struct {
	dir   *Context
	image string
}

// OpenNamed takes directories and images by name. The caller closes the result.
func OpenNamed(sources map[string]string) (NamedContexts, error) {
	all := NamedContexts{}
	for name, source := range sources {
		if err := all.add(name, source); err != nil {
			all.Close()
			return nil, fmt.Errorf("the build context %.200q: %w", name, err)
		}
	}
	return all, nil
}

func (n NamedContexts) add(name, source string) error {
	key := contextKey(name)
	if _, ok := n[key]; ok {
		return fmt.Errorf("another one also stands for %.200s; remove one", key)
	}
	if image, ok := strings.CutPrefix(source, ImageScheme); ok {
		n[key] = namedContext{image: image}
		return nil
	}
	dir, err := OpenContext(source, source+string(filepath.Separator)) // only its own .dockerignore applies
	if err == nil {
		n[key] = namedContext{dir: dir}
	}
	return err
}

// Close releases the directories.
func (n NamedContexts) Close() {
	for _, c := range n {
		if c.dir != nil {
			_ = c.dir.Close() // it was only read
		}
	}
}

// contextKey is the same for all spellings of a stage's or an image's name.
func contextKey(name string) string {
	name = strings.TrimPrefix(strings.ToLower(name), "docker.io/")
	return strings.TrimSuffix(strings.TrimPrefix(name, "library/"), ":latest")
}

// directory returns the context that --from names, or nil for a stage or an image.
func (b *build) directory(from string) *Context {
	if from == "" {
		return b.Context
	}
	return b.Named[contextKey(from)].dir
}

// from begins a stage with a named context, or else with an image.
func (b *build) from(ctx context.Context, name, architecture string) (*imagebuild.Stage, error) {
	named, ok := b.Named[contextKey(name)]
	if !ok {
		return b.builder.FromVariant(ctx, name, architecture)
	}
	if named.dir == nil {
		return b.builder.FromVariant(ctx, named.image, architecture)
	}
	sources, err := named.dir.sources([]string{"."}, false)
	if err != nil {
		return nil, err
	}
	s, err := b.builder.FromVariant(ctx, imagebuild.Scratch, architecture)
	if err != nil {
		return nil, err
	}
	return s, s.Copy(ctx, sources, imagebuild.Target{Path: "/", BuildKit: true})
}
