// Package imagetest makes container images and serves them from a registry on loopback.
package imagetest

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// File is an entry of a tar archive.
type File struct {
	tar.Header
	Content []byte
}

// Text is a regular file of root.
func Text(name string, mode int64, content string) File {
	return File{tar.Header{Name: name, Mode: mode}, []byte(content)}
}

// Dir is a directory whose user and group are owner.
func Dir(name string, mode int64, owner int) File {
	return File{Header: tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: mode, Uid: owner, Gid: owner}}
}

// Symlink is a symbolic link.
func Symlink(name, target string) File {
	return File{Header: tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target, Mode: 0o777}}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Tar returns an uncompressed archive, such as a layer.
func Tar(t testing.TB, files ...File) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, f := range files {
		f.Size, f.ModTime = int64(len(f.Content)), time.Unix(1e9, 0)
		must(t, w.WriteHeader(&f.Header))
		_, err := w.Write(f.Content)
		must(t, err)
	}
	must(t, w.Close())
	return out.Bytes()
}

// Gzip compresses data.
func Gzip(t testing.TB, data []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	_, err := w.Write(data)
	must(t, cmp.Or(err, w.Close()))
	return out.Bytes()
}

// Image is a container image in memory.
type Image struct {
	Config ocispec.ImageConfig
	// Architecture is this host's if it is empty.
	Architecture string
	// Layers are tar archives, plain or compressed with gzip, the bottom one first.
	Layers [][]byte
}

// With returns the image with one more layer.
func (i Image) With(t testing.TB, files ...File) Image {
	t.Helper()
	i.Layers = append(slices.Clone(i.Layers), Tar(t, files...))
	return i
}

// Blobs returns the descriptor of the image's manifest, and all its blobs.
func (i Image) Blobs(t testing.TB) (ocispec.Descriptor, map[digest.Digest][]byte) {
	t.Helper()
	blobs := map[digest.Digest][]byte{}
	add := func(mediaType string, data []byte) ocispec.Descriptor {
		d := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
		blobs[d.Digest] = data
		return d
	}
	config := ocispec.Image{Platform: ocispec.Platform{OS: "linux", Architecture: cmp.Or(i.Architecture, runtime.GOARCH)}, Config: i.Config, RootFS: ocispec.RootFS{Type: "layers"}}
	manifest := ocispec.Manifest{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageManifest}
	for _, layer := range i.Layers {
		mediaType, plain := ocispec.MediaTypeImageLayer, io.Reader(bytes.NewReader(layer))
		if z, err := gzip.NewReader(bytes.NewReader(layer)); err == nil {
			mediaType, plain = ocispec.MediaTypeImageLayerGzip, z
		}
		diffID, _ := digest.FromReader(plain) // a test may want a broken layer
		manifest.Layers, config.RootFS.DiffIDs = append(manifest.Layers, add(mediaType, layer)), append(config.RootFS.DiffIDs, diffID)
	}
	manifest.Config = add(ocispec.MediaTypeImageConfig, JSON(t, config))
	return add(ocispec.MediaTypeImageManifest, JSON(t, manifest)), blobs
}

// JSON encodes a document.
func JSON(t testing.TB, document any) []byte {
	t.Helper()
	data, err := json.Marshal(document)
	must(t, err)
	return data
}

// Archive returns the image as an OCI archive. name may be empty.
func (i Image) Archive(t testing.TB, name string) []byte {
	t.Helper()
	manifest, blobs := i.Blobs(t)
	if name != "" {
		manifest.Annotations = map[string]string{ocispec.AnnotationRefName: name}
	}
	return Layout(t, blobs, manifest)
}

// ArchiveFile writes Archive to a temporary file and returns its path.
func (i Image) ArchiveFile(t testing.TB, name string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "image.tar")
	must(t, os.WriteFile(file, i.Archive(t, name), 0o600))
	return file
}

// Layout returns an OCI archive with any blobs and index.
func Layout(t testing.TB, blobs map[digest.Digest][]byte, manifests ...ocispec.Descriptor) []byte {
	t.Helper()
	files := []File{Dir("blobs", 0o755, 0), Dir("blobs/sha256", 0o755, 0), Text(ocispec.ImageLayoutFile, 0o644, `{"imageLayoutVersion":"1.0.0"}`)}
	for _, d := range slices.Sorted(maps.Keys(blobs)) {
		files = append(files, File{tar.Header{Name: "blobs/sha256/" + d.Encoded(), Mode: 0o644}, blobs[d]})
	}
	index := JSON(t, ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, Manifests: manifests})
	files = append(files, Text(ocispec.ImageIndexFile, 0o644, string(index)))
	for i := range files {
		files[i].Uid, files[i].Gid = os.Getuid(), os.Getgid() // skopeo restores the owners
	}
	return Tar(t, files...)
}
