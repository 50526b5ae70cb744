package main

import (
	_ "crypto/sha256" // for package digest
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/e2e/internal/imagefamily"
)

type layer struct {
	blob   ocispec.Descriptor
	diffID digest.Digest
}

// stack has the bottom layer first.
type stack []layer

// layout writes an imagefamily.Dir.
type layout struct {
	dir       imagefamily.Dir
	scratch   string
	sizer     sizer
	clock     int64 // the last layer's modification time
	manifests map[string]ocispec.Descriptor
}

func newLayout(dir imagefamily.Dir, scratch string) (*layout, error) {
	example := digest.FromString("")
	for _, sub := range []string{scratch, filepath.Dir(dir.Blob(example)), filepath.Dir(dir.Contents(example))} {
		if err := os.MkdirAll(sub, 0o755); err != nil {
			return nil, err
		}
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	return &layout{dir: dir, scratch: scratch, sizer: sizer{encoder, map[digest.Digest]int64{}}, clock: 1.73e9, manifests: map[string]ocispec.Descriptor{}}, err
}

// add returns the stack with a new layer, whose files are an hour newer than the last one's.
func (l *layout) add(below stack, files tree, code byteCode) (stack, error) {
	l.clock += 3600
	top, err := l.writeLayer(func(w *layerWriter) error { return files.write(w, l.clock, code) })
	return append(slices.Clone(below), top), err
}

func (l *layout) addArchive(path string) (stack, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	bottom, err := l.writeLayer(func(w *layerWriter) error { return w.copy(file) })
	return stack{bottom}, err
}

func (l *layout) writeLayer(fill func(*layerWriter) error) (layer, error) {
	file, err := os.Create(filepath.Join(l.scratch, "layer"))
	if err != nil {
		return layer{}, err
	}
	defer file.Close()
	w := newLayerWriter(file, l.sizer)
	if err := fill(w); err != nil {
		return layer{}, err
	}
	if err := w.close(); err != nil {
		return layer{}, err
	}
	info, err := file.Stat()
	if err != nil {
		return layer{}, err
	}
	blob := ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayerGzip, Digest: w.blob.Digest(), Size: info.Size()}
	if err := writeJSON(l.dir.Contents(blob.Digest), w.contents); err != nil {
		return layer{}, err
	}
	return layer{blob, w.diffID.Digest()}, os.Rename(file.Name(), l.dir.Blob(blob.Digest))
}

// tag writes an image, which replaces an earlier one with that tag.
func (l *layout) tag(tag string, layers stack) (err error) {
	config := ocispec.Image{
		Platform: ocispec.Platform{OS: "linux", Architecture: runtime.GOARCH},
		Config:   ocispec.ImageConfig{Cmd: []string{"bash"}, Env: []string{"PATH=/" + venv + "/bin:/usr/sbin:/usr/bin"}},
		RootFS:   ocispec.RootFS{Type: "layers"},
	}
	manifest := ocispec.Manifest{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageManifest}
	for _, each := range layers {
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, each.diffID)
		manifest.Layers = append(manifest.Layers, each.blob)
	}
	manifest.Config, err = l.writeDocument(ocispec.MediaTypeImageConfig, config)
	if err != nil {
		return err
	}
	blob, err := l.writeDocument(manifest.MediaType, manifest)
	blob.Annotations = map[string]string{ocispec.AnnotationRefName: tag}
	l.manifests[tag] = blob
	return err
}

func (l *layout) writeDocument(mediaType string, document any) (ocispec.Descriptor, error) {
	data, err := json.Marshal(document)
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	blob := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	return blob, os.WriteFile(l.dir.Blob(blob.Digest), data, 0o644)
}

func (l *layout) finish() error {
	if err := writeJSON(filepath.Join(string(l.dir), ocispec.ImageLayoutFile), ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion}); err != nil {
		return err
	}
	return writeJSON(l.dir.Index(), ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, Manifests: slices.Collect(maps.Values(l.manifests))})
}

func writeJSON(path string, document any) error {
	data, err := json.Marshal(document)
	if err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o644)
}
